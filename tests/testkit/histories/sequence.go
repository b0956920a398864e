package main

import (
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
	if !sequence.source.hasVersions() {
		numberByCursor(entries)
	}
	for _, entry := range entries {
		if entry.Kind == write {
			sequence.writes[entry.Value] = entry
		}
	}
	isDelivered := map[string]bool{}
	for _, entry := range entries {
		if entry.Kind == change || entry.isAcknowledged(write) && entry.Version > 0 {
			sequence.add(Item{entry.Version, entry.Value}, entry, verdict)
			sequence.addCursor(entry, verdict)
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

// numberByCursor gives each write and change the rank of its cursor as its version.
func numberByCursor(entries []Entry) {
	isNumbered := func(entry Entry) bool {
		return entry.Cursor != "" && (entry.Kind == change || entry.isAcknowledged(write))
	}
	var positions []uint64
	for _, entry := range filter(entries, isNumbered) {
		positions = append(positions, entry.Cursor.sequence())
	}
	slices.Sort(positions)
	positions = slices.Compact(positions)
	for index, entry := range entries {
		if isNumbered(entry) {
			rank, _ := slices.BinarySearch(positions, entry.Cursor.sequence())
			entries[index].Version = rank + 1
		}
	}
}

func (sequence *Sequence) add(item Item, entry Entry, verdict *Verdict) {
	// A query's window starts with rows from before the first write.
	if item.Version < 1 {
		return
	}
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

func (sequence *Sequence) addCursor(entry Entry, verdict *Verdict) {
	if entry.Cursor == "" {
		return
	}
	if first, exists := sequence.cursors[entry.Version]; !exists {
		sequence.cursors[entry.Version] = sighting{string(entry.Cursor), entry}
	} else if first.text != string(entry.Cursor) {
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
	// The server's clock is not the monotonic one, and is rounded.
	const toleranceMicros = 100_000
	isTrim := func(entry Entry) bool {
		return entry.Kind == trim && entry.Floor > version && entry.Call < witness.Return
	}
	if version < 1 || slices.ContainsFunc(sequence.entries, isTrim) {
		return
	}
	// A write that nobody has seen counts as begun at time 0, which errs towards no anomaly.
	begun := func(version int) int64 { return sequence.writes[sequence.values[version].text].Call }
	newer := version + retainedVersions
	isOld := begun(version)+retainedMicros-toleranceMicros < witness.Return
	isSurplus := newer <= sequence.last && begun(newer) < witness.Return
	if sequence.object != expiring || !isOld && !isSurplus {
		reason := fmt.Sprintf("version %d was neither trimmed nor expired", version)
		verdict.report(earlyRemoval, reason, witness)
	}
}
