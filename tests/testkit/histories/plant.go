package main

import (
	"errors"
	"fmt"
	"slices"
)

// A Plant alters the entries of one source. The checker must then report its anomaly, or none if
// it has none.
type Plant struct {
	name    string
	anomaly Anomaly
	sources []Source
	alter   func(entries []Entry) []Entry
}

var (
	versioned = []Source{documents, events, mutations}
	published = []Source{channels, finite, holds}
	watched   = []Source{channels, documents, events, finite, holds}
	sequences = []Source{channels, documents, events, finite, holds, mutations}
)

var plants = []Plant{
	{"another write has the same version", lostWrite, versioned, func(entries []Entry) []Entry {
		twin := *first(entries, isWrite)
		twin.Value = "planted"
		return append(entries, twin)
	}},
	{"nobody receives a write", lostWrite, append(published, mailboxes), func(entries []Entry) []Entry {
		value := first(entries, isWrite).Value
		return slices.DeleteFunc(entries, func(entry Entry) bool {
			return entry.Value == value && entry.Kind != write
		})
	}},
	{"a retry is applied again", repeatedWrite, watched, func(entries []Entry) []Entry {
		again := *first(entries, func(entry Entry) bool { return is(change)(entry) && entry.Value != "" })
		again.Version += 1_000
		again.Cursor += "000000"
		return append(entries, again)
	}},
	{"a refused write takes effect", inventedValue, sequences, func(entries []Entry) []Entry {
		last(entries, isWrite).Outcome = conflict
		return entries
	}},
	{"a subscriber receives what nobody wrote", inventedValue, watched, func(entries []Entry) []Entry {
		first(entries, is(change)).Value = "planted"
		return entries
	}},
	{"a change has another cursor than its write", movedCursor, []Source{documents, events}, func(entries []Entry) []Entry {
		last(entries, is(change)).Cursor += "0"
		return entries
	}},
	{"a read is stale", notLinearizable, versioned, func(entries []Entry) []Entry {
		stale := first(entries, is(read))
		stale.Call = entries[len(entries)-1].Return + 1
		stale.Return = stale.Call
		return entries
	}},
	{"a write is ordered after one that began later", notLinearizable, sequences, func(entries []Entry) []Entry {
		object := first(entries, isWrite).Object
		early := last(entries, func(entry Entry) bool { return isWrite(entry) && entry.Object == object })
		early.Call, early.Return = 1, 1
		return entries
	}},
	{"a write ignores its condition", notLinearizable, versioned, func(entries []Entry) []Entry {
		outdated := 0
		last(entries, isWrite).Expect = &outdated
		return entries
	}},
	{"a write conflicts with the version that it expects", notLinearizable, versioned, func(entries []Entry) []Entry {
		final := *last(entries, is(read))
		final.Kind, final.Outcome, final.Expect = write, conflict, &final.Version
		return append(entries, final)
	}},
	{"a closed stream accepts a write", notLinearizable, []Source{finite}, func(entries []Entry) []Entry {
		early := first(entries, func(entry Entry) bool { return entry.isAcknowledged(closing) })
		early.Object = first(entries, isWrite).Object
		early.Call, early.Return = 1, 1
		return entries
	}},
	{"a read lacks a version", tornRead, versioned, func(entries []Entry) []Entry {
		torn := last(entries, is(read))
		torn.Items = torn.Items[1:]
		return entries
	}},
	{"events vanish without a trim", earlyRemoval, []Source{events}, func(entries []Entry) []Entry {
		shortened := last(entries, func(entry Entry) bool { return entry.Kind == read && entry.Object == kept })
		shortened.Floor, shortened.Items = shortened.Version+1, nil
		return entries
	}},
	{"a gap covers a change that has not expired", earlyRemoval, []Source{events}, func(entries []Entry) []Entry {
		recent := first(entries, isAging)
		recent.Kind, recent.Return = gap, 1
		return entries
	}},
	{"an aggregate starts over in an earlier incarnation", lostWrite, []Source{events}, func(entries []Entry) []Entry {
		last(entries, isAging).Incarnation = 0
		return entries
	}},
	{"a subscriber misses its first change", missedDelivery, watched, func(entries []Entry) []Entry {
		first(entries, is(change)).Kind = position
		return entries
	}},
	{"a subscriber misses its last change", missedDelivery, watched, func(entries []Entry) []Entry {
		last(entries, is(change)).Kind = position
		return entries
	}},
	{"two changes are swapped", outOfOrder, watched, func(entries []Entry) []Entry {
		earlier := first(entries, is(change))
		later := last(entries, func(entry Entry) bool {
			return entry.Kind == change && entry.Client == earlier.Client && entry.Object == earlier.Object
		})
		*earlier, *later = *later, *earlier
		return entries
	}},
	{"a position goes back behind a change", outOfOrder, watched, func(entries []Entry) []Entry {
		back := *last(entries, is(change))
		back.Kind, back.Cursor = position, back.Cursor.previous()
		return append(entries, back)
	}},
	{"a change is delivered twice", outOfOrder, watched, func(entries []Entry) []Entry {
		return append(entries, *last(entries, is(change)))
	}},
	{"a gap replaces a retained change", needlessGap, watched, func(entries []Entry) []Entry {
		first(entries, is(change)).Kind = gap
		return entries
	}},
	{"a stream ends before its last event", earlyEnd, []Source{finite}, func(entries []Entry) []Entry {
		first(entries, is(change)).Kind = end
		return entries
	}},
	{"a query's cursor passes a write that its rows lack", wrongRows, []Source{mutations}, func(entries []Entry) []Entry {
		first(entries, is(rows)).Cursor = last(entries, is(rows)).Cursor
		return entries
	}},
	{"a query's rows go back", outOfOrder, []Source{mutations}, func(entries []Entry) []Entry {
		return append(entries, *first(entries, is(rows)))
	}},
	{"a query stops", missedDelivery, []Source{mutations}, func(entries []Entry) []Entry {
		initial := *first(entries, is(rows))
		return slices.DeleteFunc(entries, func(entry Entry) bool {
			return entry.Client == initial.Client && entry.Return > initial.Return
		})
	}},
	{"two workers get the same attempt", doubleClaim, []Source{mailboxes}, func(entries []Entry) []Entry {
		return append(entries, *first(entries, isClaim))
	}},
	{"a worker takes over a running lease", doubleClaim, []Source{mailboxes}, func(entries []Entry) []Entry {
		taken := *first(entries, isClaim)
		taken.Version += 1_000
		taken.Return = taken.Call
		return append(slices.DeleteFunc(entries, is(closing)), taken)
	}},
	{"an open message is not offered", hiddenMessage, []Source{mailboxes}, func(entries []Entry) []Entry {
		offer := *first(entries, func(entry Entry) bool { return isClaim(entry) && entry.Version == 1 })
		send := first(entries, func(entry Entry) bool { return entry.Kind == write && entry.Value == offer.Value })
		send.Outcome, send.Return = succeeded, 1
		return append(entries, Entry{Source: mailboxes, Kind: claim, Outcome: conflict, Call: 2, Return: 3})
	}},
	{"a request gets a permanent error", permanentError, allSources, func(entries []Entry) []Entry {
		last(entries, isWrite).Kind = failure
		return entries
	}},
	{"nothing happens", emptyHistory, allSources, func([]Entry) []Entry { return nil }},

	{"every response to a write is lost", "", sequences, func(entries []Entry) []Entry {
		kept := last(entries, isWrite)
		for index, entry := range entries {
			if isWrite(entry) && &entries[index] != kept {
				entries[index].Outcome, entries[index].Version, entries[index].Cursor = unknown, 0, ""
			}
		}
		return entries
	}},
	{"an unknown write has no effect", "", allSources, func(entries []Entry) []Entry {
		lost := *first(entries, isWrite)
		lost.Value, lost.Outcome, lost.Version, lost.Cursor = "planted", unknown, 0, ""
		return append(entries, lost)
	}},
	{"a gap replaces an expired change", "", []Source{events}, func(entries []Entry) []Entry {
		expired := first(entries, isAging)
		expired.Kind = gap
		expired.Return += retainedMicros
		return entries
	}},
}

func plantInFile(path string) error {
	history, err := readHistory(path)
	if err != nil {
		return err
	}
	var failures []error
	found := 0
	for _, plant := range plants {
		for _, source := range plant.sources {
			entries := filter(history, func(entry Entry) bool { return entry.Source == source })
			verdict := checkSource(source, plant.alter(entries), "")
			if plant.anomaly == "" && len(verdict.examples) > 0 {
				failures = append(failures, fmt.Errorf("%s: %s, which is legal: %s", source, plant.name, verdict.examples))
			} else if plant.anomaly != "" && verdict.counts[plant.anomaly] == 0 {
				failures = append(failures, fmt.Errorf("%s: %s, but %q was not reported", source, plant.name, plant.anomaly))
			} else if plant.anomaly != "" {
				found++
			}
		}
	}
	fmt.Println(found, "planted anomalies were found")
	return errors.Join(failures...)
}

// is and isWrite leave out the aggregate whose changes can expire unseen.
func is(kind Kind) func(Entry) bool {
	return func(entry Entry) bool { return entry.Kind == kind && entry.Object != aging }
}

func isWrite(entry Entry) bool {
	return entry.isAcknowledged(write) && entry.Object != aging
}

func isClaim(entry Entry) bool {
	return entry.isAcknowledged(claim)
}

func isAging(entry Entry) bool {
	return entry.Kind == change && entry.Object == aging
}

// first and last panic if nothing matches, since the history is then too small for the plant.
func first(entries []Entry, matches func(Entry) bool) *Entry {
	return &entries[slices.IndexFunc(entries, matches)]
}

func last(entries []Entry, matches func(Entry) bool) *Entry {
	index := len(entries) - 1
	for !matches(entries[index]) {
		index--
	}
	return &entries[index]
}
