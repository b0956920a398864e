package main

import (
	"fmt"
	"slices"
	"strings"
)

func checkDeliveries(sequence *Sequence, verdict *Verdict) {
	all := filter(sequence.entries, func(entry Entry) bool { return entry.Kind.isDelivery() })
	for _, deliveries := range groupBy(all, func(entry Entry) string { return entry.Client }) {
		if sequence.source == mutations {
			checkRows(sequence, deliveries, verdict)
		} else {
			checkChanges(sequence, deliveries, verdict)
		}
	}
	checkAgreement(all, verdict)
}

// checkChanges expects every version once and in order. Each subscriber began before the first.
func checkChanges(sequence *Sequence, deliveries []Entry, verdict *Verdict) {
	var previous, lastChange Entry
	received := 0
	expect := func(version int, next Entry) {
		if received < version {
			reason := fmt.Sprintf("version %d was not delivered, and no gap covers it", received+1)
			verdict.report(missedDelivery, reason, next)
		}
	}
	for _, delivery := range deliveries {
		switch delivery.Kind {
		case change, omitted:
			first := delivery.Version
			if delivery.Kind == omitted {
				first = delivery.Floor
			}
			if first <= received {
				reason := fmt.Sprintf("version %d follows %d", first, received)
				verdict.report(outOfOrder, reason, delivery)
			}
			expect(first-1, delivery)
			received = max(received, delivery.Version)
		case gap:
			if sequence.object != aging {
				verdict.report(needlessGap, "the server still had every change", previous, delivery)
			}
			received = sequence.skip(received, delivery, verdict)
		case end:
			isClose := func(entry Entry) bool {
				return entry.Kind == closing && entry.Call < delivery.Return
			}
			if received < sequence.last || !slices.ContainsFunc(sequence.entries, isClose) {
				verdict.report(earlyEnd, "it was open, or had more events", delivery)
			}
		}
		if delivery.Cursor == "" {
			continue
		}
		// Each node numbers a channel's unstored items by itself, between the stored events. So a
		// position can go back on another node, but not behind a change.
		bound := previous
		if sequence.source == channels && delivery.Kind == position {
			bound = lastChange
		}
		if bound.Cursor != "" && delivery.Kind != gap && !follows(delivery, bound) {
			verdict.report(outOfOrder, "the cursor does not follow the last", bound, delivery)
		}
		previous = delivery
		if delivery.Kind != position {
			lastChange = delivery
		}
	}
	expect(sequence.lastAcknowledged(), deliveries[len(deliveries)-1])
}

// skip returns the last version that a gap covers. All of them must have expired.
func (sequence *Sequence) skip(received int, gap Entry, verdict *Verdict) int {
	for {
		next, exists := sequence.cursors[received+1]
		if !exists || Cursor(next.text).sequence() > gap.Cursor.sequence() {
			return received
		}
		received++
		sequence.checkRemoval(received, gap, verdict)
	}
}

func follows(delivery, previous Entry) bool {
	before := previous.Cursor.sequence()
	after := delivery.Cursor.sequence()
	return delivery.Cursor.epoch() == previous.Cursor.epoch() &&
		(after > before || after == before && delivery.Kind != change)
}

// checkRows checks a live query, which can skip states, and send a gap and a snapshot at any time.
func checkRows(sequence *Sequence, deliveries []Entry, verdict *Verdict) {
	promises := filter(sequence.entries, func(entry Entry) bool {
		return entry.isAcknowledged(write) && entry.Cursor != ""
	})
	previous := deliveries[0]
	for _, delivery := range deliveries {
		if delivery.Kind != rows {
			continue
		}
		if delivery.Version < previous.Version {
			verdict.report(outOfOrder, "the rows went back", previous, delivery)
		}
		for _, promise := range promises {
			if promise.Version > delivery.Version &&
				promise.Cursor.sequence() <= delivery.Cursor.sequence() {
				verdict.report(wrongRows, "they lack a write up to their cursor", promise, delivery)
			}
		}
		previous = delivery
	}
	if previous.Version < sequence.lastAcknowledged() {
		verdict.report(missedDelivery, "the last rows lack an acknowledged write", previous)
	}
}

// checkAgreement compares the rows of the incremental query at each cursor. A node that polls can
// be ahead of its sequence number, but then has an epoch of its own.
func checkAgreement(deliveries []Entry, verdict *Verdict) {
	firstAt := map[Cursor]Entry{}
	for _, delivery := range deliveries {
		if delivery.Kind != rows || !strings.Contains(delivery.Client, "incremental") {
			continue
		}
		if first, exists := firstAt[delivery.Cursor]; !exists {
			firstAt[delivery.Cursor] = delivery
		} else if first.Version != delivery.Version {
			verdict.report(wrongRows, "two subscribers disagree", first, delivery)
		}
	}
}
