package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// An Anomaly names a promise that a history breaks.
type Anomaly string

const (
	lostWrite       Anomaly = "lost write"
	repeatedWrite   Anomaly = "write applied twice"
	inventedValue   Anomaly = "invented value"
	movedCursor     Anomaly = "two cursors for one write"
	notLinearizable Anomaly = "not linearizable"
	tornRead        Anomaly = "torn read"
	earlyRemoval    Anomaly = "removed without cause"
	missedDelivery  Anomaly = "missed delivery"
	outOfOrder      Anomaly = "delivery out of order"
	needlessGap     Anomaly = "needless gap"
	wrongRows       Anomaly = "wrong rows at a cursor"
	earlyEnd        Anomaly = "stream ended early"
	doubleClaim     Anomaly = "double claim"
	hiddenMessage   Anomaly = "message not offered"
	permanentError  Anomaly = "permanent error"
	emptyHistory    Anomaly = "too little happened"
)

// One cause often breaks the same promise many times.
const examplesMax = 3

// The test can turn retention off, as it must for a server that lacks it.
var isRetentionOn = !strings.Contains(os.Getenv("TIDINGS_CLUSTER_WITHOUT"), "Retention")

// A Verdict collects the anomalies of a history.
type Verdict struct {
	counts   map[Anomaly]int
	examples []string
	// Where Porcupine draws a history without a legal order. If it is empty, nothing is drawn.
	directory string
}

func (verdict *Verdict) report(anomaly Anomaly, reason string, evidence ...Entry) {
	verdict.counts[anomaly]++
	if verdict.counts[anomaly] <= examplesMax {
		text := fmt.Sprintf("%s: %s", anomaly, reason)
		for _, entry := range evidence {
			text += "\n    " + entry.String()
		}
		verdict.examples = append(verdict.examples, text)
	}
}

func checkFile(path string) error {
	history, err := readHistory(path)
	if err != nil {
		return err
	}
	var examples []string
	for _, source := range allSources {
		verdict := checkSource(source, history, filepath.Dir(path))
		examples = append(examples, verdict.examples...)
	}
	fmt.Println(summary(history))
	if len(examples) > 0 {
		return errors.New(strings.Join(examples, "\n"))
	}
	return nil
}

func checkSource(source Source, history []Entry, directory string) *Verdict {
	verdict := &Verdict{counts: map[Anomaly]int{}, directory: directory}
	entries := filter(history, func(entry Entry) bool { return entry.Source == source })
	for _, entry := range entries {
		if entry.Kind == failure {
			verdict.report(permanentError, "no fault explains this", entry)
		}
	}
	checkCoverage(source, entries, verdict)
	if source == mailboxes {
		checkMailbox(entries, verdict)
		return verdict
	}
	for _, object := range groupBy(entries, func(entry Entry) string { return entry.Object }) {
		sequence := newSequence(object, verdict)
		checkReads(sequence, verdict)
		checkLinearizable(sequence, verdict)
		checkDeliveries(sequence, verdict)
	}
	return verdict
}

// checkCoverage fails a history that could not have shown an anomaly.
func checkCoverage(source Source, entries []Entry, verdict *Verdict) {
	require := func(what string, isPresent bool) {
		if !isPresent {
			verdict.report(emptyHistory, fmt.Sprintf("%s had no %s", source, what))
		}
	}
	has := func(kind Kind, outcome Outcome) bool { return count(entries, kind, outcome) > 0 }
	require("acknowledged write", has(write, succeeded))
	if source == mailboxes {
		require("claim", has(claim, succeeded))
		return
	}
	require("subscriber that continued on another node", failovers(entries) > 0)
	if source.hasVersions() {
		require("read", has(read, succeeded))
		require("conflict", has(write, conflict))
	}
	if source == events {
		require("compaction", has(compact, succeeded))
		require("subscriber that retention overtook", has(gap, "") || !isRetentionOn)
	}
	if source == finite {
		require("clean end", has(end, ""))
	}
}

func count(entries []Entry, kind Kind, outcome Outcome) int {
	matches := func(entry Entry) bool { return entry.Kind == kind && entry.Outcome == outcome }
	return len(filter(entries, matches))
}

// failovers counts how often a subscriber's next data came from another node, without a gap.
func failovers(entries []Entry) int {
	total := 0
	last := map[string]Entry{}
	for _, entry := range entries {
		previous, exists := last[entry.Client]
		switch entry.Kind {
		case gap:
			delete(last, entry.Client)
		case change, rows:
			if exists && previous.Node != entry.Node {
				total++
			}
			last[entry.Client] = entry
		}
	}
	return total
}

func summary(history []Entry) string {
	return fmt.Sprintf(
		"%d writes, %d refused, %d unknown, %d reads, %d claims, %d compactions, "+
			"%d deliveries, %d failovers, %d gaps, %d omissions",
		count(history, write, succeeded),
		count(history, write, conflict)+count(history, write, closed),
		count(history, write, unknown),
		count(history, read, succeeded),
		count(history, claim, succeeded),
		count(history, compact, succeeded),
		count(history, change, "")+count(history, rows, ""),
		failovers(history),
		count(history, gap, ""),
		count(history, omitted, ""),
	)
}
