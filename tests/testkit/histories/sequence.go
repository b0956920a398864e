package main

import (
	"cmp"
	"fmt"
	"slices"
)

// A Sequence is what the entries of one object say about each of its versions.
//
// It resolves the writes whose outcome their client never learned:
//
//	write a    acknowledged as version 1
//	write b    unknown    a read returns b as version 2, so b has succeeded before that read ended
//	write c    unknown    nobody has seen c or d, and no value is known for version 3,
//	write d    unknown    so one of them is version 3, and the other has had no effect
//	write e    acknowledged as version 4
type Sequence struct {
	source  Source
	object  string
	entries []Entry
	// The entry that first gave the value, and the cursor, of each version.
	values, cursors map[int]sighting
	versionOf       map[string]int
	// When a client first knew that a version exists.
	knownAt map[int]int64
	writes  map[string]Entry
	last    int
}

type sighting struct {
	text  string
	entry Entry
}

func newSequence(entries []Entry, verdict *Verdict) *Sequence {
	sequence := &Sequence{
		source:    entries[0].Source,
		object:    entries[0].Object,
		entries:   entries,
		values:    map[int]sighting{},
		cursors:   map[int]sighting{},
		versionOf: map[string]int{},
		knownAt:   map[int]int64{},
		writes:    map[string]Entry{},
	}
	if sequence.object == aging {
		checkIncarnations(entries, verdict)
	}
	if entries[0].isOrderedByCursor() {
		numberByCursor(entries)
	}
	for _, entry := range entries {
		if entry.Kind == write {
			sequence.writes[entry.Value] = entry
		}
	}
	isDelivered := map[string]bool{}
	for _, entry := range entries {
		if entry.showsWrite() {
			sequence.add(Item{entry.Version, entry.Value, entry.Cursor}, entry, verdict)
		}
		for _, item := range entry.Items {
			sequence.add(item, entry, verdict)
		}
		isDelivered[entry.Value] = isDelivered[entry.Value] || entry.Kind == change
	}
	for _, entry := range entries {
		// Such a source has no reads that could show the loss.
		if !sequence.source.hasVersions() && entry.isAcknowledged(write) && !isDelivered[entry.Value] {
			verdict.report(lostWrite, "no subscriber has received it", entry)
		}
	}
	return sequence
}

// checkIncarnations requires the incarnation, or else the version, to rise with the cursor.
func checkIncarnations(entries []Entry, verdict *Verdict) {
	writes := filter(entries, Entry.showsWrite)
	slices.SortStableFunc(writes, func(one, other Entry) int {
		return cmp.Compare(one.Cursor.sequence(), other.Cursor.sequence())
	})
	for index := 1; index < len(writes); index++ {
		earlier, later := writes[index-1], writes[index]
		order := cmp.Or(later.Incarnation-earlier.Incarnation, later.Version-earlier.Version)
		if order < 0 || (order == 0) != (later.Cursor == earlier.Cursor) {
			verdict.report(lostWrite, "a version was used again", earlier, later)
		}
	}
}

// showsWrite is true for a change, and for an acknowledgement unless it says only "repeated".
func (entry Entry) showsWrite() bool {
	return entry.Kind == change ||
		entry.isAcknowledged(write) && (entry.Cursor != "" || entry.Version > 0)
}

// numberByCursor replaces each version with the rank of its cursor.
func numberByCursor(entries []Entry) {
	var positions []uint64
	for _, entry := range entries {
		if entry.showsWrite() {
			positions = append(positions, entry.Cursor.sequence())
		}
		for _, item := range entry.Items {
			positions = append(positions, item.Cursor.sequence())
		}
	}
	slices.Sort(positions)
	positions = slices.Compact(positions)
	rank := func(cursor Cursor) int {
		index, _ := slices.BinarySearch(positions, cursor.sequence())
		return index + 1
	}
	for index := range entries {
		entry := &entries[index]
		if entry.showsWrite() {
			entry.Version = rank(entry.Cursor)
		}
		entry.Items = slices.Clone(entry.Items)
		for place, item := range entry.Items {
			entry.Items[place].Version = rank(item.Cursor)
			entry.Floor, entry.Version = entry.Items[0].Version, rank(item.Cursor)
		}
	}
}

func (sequence *Sequence) add(item Item, entry Entry, verdict *Verdict) {
	// A query's window starts with rows from before the first write.
	if item.Version < 1 {
		return
	}
	sequence.addCursor(item, entry, verdict)
	sequence.last = max(sequence.last, item.Version)
	if earlier, exists := sequence.knownAt[item.Version]; !exists || entry.Return < earlier {
		sequence.knownAt[item.Version] = entry.Return
	}
	// A notification of the event log has no value.
	if item.Value == "" && sequence.source == events && entry.Kind == change {
		return
	}
	origin, exists := sequence.writes[item.Value]
	if !exists || origin.Call > entry.Return {
		verdict.report(inventedValue, fmt.Sprintf("nobody had written %q", item.Value), entry)
	} else if origin.Outcome != succeeded && origin.Outcome != unknown {
		verdict.report(inventedValue, "its write was refused", origin, entry)
	}
	if version, exists := sequence.versionOf[item.Value]; !exists {
		sequence.versionOf[item.Value] = item.Version
	} else if version != item.Version {
		reason := fmt.Sprintf("%q has the versions %d and %d", item.Value, version, item.Version)
		verdict.report(repeatedWrite, reason, sequence.values[version].entry, entry)
	}
	if first, exists := sequence.values[item.Version]; !exists {
		sequence.values[item.Version] = sighting{item.Value, entry}
	} else if first.text != item.Value {
		reason := fmt.Sprintf("version %d is both %q and %q", item.Version, first.text, item.Value)
		verdict.report(lostWrite, reason, first.entry, entry)
	}
}

func (sequence *Sequence) addCursor(item Item, entry Entry, verdict *Verdict) {
	if item.Cursor == "" {
		return
	}
	if first, exists := sequence.cursors[item.Version]; !exists {
		sequence.cursors[item.Version] = sighting{string(item.Cursor), entry}
	} else if first.text != string(item.Cursor) {
		verdict.report(movedCursor, "these differ", first.entry, entry)
	}
}

// lastAcknowledged is the version up to which every subscriber must have caught up at the end.
func (sequence *Sequence) lastAcknowledged() int {
	last := 0
	for _, entry := range sequence.entries {
		if entry.isAcknowledged(write) {
			last = max(last, sequence.versionOf[entry.Value])
		}
	}
	return last
}

// checkReads checks what each response says by itself, whatever its place in the order.
func checkReads(sequence *Sequence, verdict *Verdict) {
	for _, entry := range sequence.entries {
		if entry.isAcknowledged(read) || entry.Kind == rows {
			isWhole := len(entry.Items) == entry.Version-entry.Floor+1
			for index, item := range entry.Items {
				isWhole = isWhole && item.Version == entry.Floor+index
			}
			if !isWhole {
				verdict.report(tornRead, "no write has left these versions", entry)
			}
		}
		if entry.isAcknowledged(read) && sequence.source == events {
			sequence.checkRemoval(entry.Floor-1, entry, verdict)
		}
		if entry.Kind == omitted {
			sequence.checkRemoval(entry.Version, entry, verdict)
		}
	}
}

// checkRemoval requires a cause for the absence of `version`, which `witness` has reported.
func (sequence *Sequence) checkRemoval(version int, witness Entry, verdict *Verdict) {
	if !sequence.isRemovable(version, witness.Return) {
		reason := fmt.Sprintf("version %d was neither trimmed nor expired", version)
		verdict.report(earlyRemoval, reason, witness)
	}
}

// isRemovable is true if a trim or retention can have removed `version` by the given time.
func (sequence *Sequence) isRemovable(version int, time int64) bool {
	// The server's clock is not the monotonic one, and is rounded.
	const toleranceMicros = 100_000
	// A write that nobody has seen counts as begun at time 0, which errs towards no anomaly.
	begun := func(version int) int64 { return sequence.writes[sequence.values[version].text].Call }
	switch {
	case version < 1:
		return true
	case sequence.object == aging:
		return begun(version)+retainedMicros-toleranceMicros < time
	case sequence.object == bounded:
		return version+retainedVersions <= sequence.last && begun(version+retainedVersions) < time
	}
	return slices.ContainsFunc(sequence.entries, func(entry Entry) bool {
		return entry.Kind == trim && entry.Floor > version && entry.Call < time
	})
}
