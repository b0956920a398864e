package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// A Source names a part of the server.
type Source string

const (
	channels  Source = "channels"
	documents Source = "documents"
	events    Source = "events"
	finite    Source = "finite"
	holds     Source = "holds"
	mailboxes Source = "mailboxes"
	mutations Source = "mutations"
)

var allSources = []Source{channels, documents, events, finite, holds, mailboxes, mutations}

// hasVersions is false for the sources that order their writes only by cursors.
func (source Source) hasVersions() bool {
	return source == documents || source == events || source == mutations
}

// The objects of the event log and of the documents, and the server's rules of retention.
const (
	kept    = "kept"
	bounded = "bounded" // It keeps its last versions.
	aging   = "aging"   // It loses its old events, and then its versions can start over.

	retainedVersions = 5
	retainedMicros   = 2_000_000
)

// A Kind is that of a request or of a delivery.
type Kind string

const (
	write   Kind = "write"
	read    Kind = "read"
	trim    Kind = "trim"
	claim   Kind = "claim"
	create  Kind = "create"
	closing Kind = "close"
	compact Kind = "compact"

	position Kind = "position"
	change   Kind = "change"
	omitted  Kind = "omitted" // The versions from Floor to Version were trimmed.
	gap      Kind = "gap"
	rows     Kind = "rows" // The result of a live query.
	end      Kind = "end"  // The clean end of a finite stream.

	failure Kind = "failure" // An error that no fault explains.
)

func (kind Kind) isDelivery() bool {
	switch kind {
	case position, change, omitted, gap, rows, end:
		return true
	}
	return false
}

// An Outcome says how a request has ended.
type Outcome string

const (
	succeeded Outcome = "ok"
	conflict  Outcome = "conflict" // Another version, a lost lease, or nothing to claim.
	closed    Outcome = "closed"
	unknown   Outcome = "unknown"
)

// An Entry is a request with its response, or a delivery. A history has one on each line.
type Entry struct {
	Source Source
	Object string
	Kind   Kind
	Client string
	Node   int
	// In microseconds since 1970, by a monotonic clock. A delivery has only Return.
	Call    int64 `json:",omitempty"`
	Return  int64
	Outcome Outcome `json:",omitempty"`
	Value   string  `json:",omitempty"`
	Expect  *int    `json:",omitempty"`
	// What a write made, a read or a conflict found, or a claim's attempt. 0 if it is not known.
	Version     int `json:",omitempty"`
	Incarnation int `json:",omitempty"`
	// The lowest version that a read found, or that a trim keeps.
	Floor  int    `json:",omitempty"`
	Cursor Cursor `json:",omitempty"`
	Items  []Item `json:",omitempty"`
	Detail string `json:",omitempty"`
}

// An Item is one version in a read or in the rows of a query.
type Item struct {
	Version int
	Value   string
	Cursor  Cursor `json:",omitempty"`
}

func (entry Entry) String() string {
	line, _ := json.Marshal(entry)
	return string(line)
}

// isOrderedByCursor is true if the checker has to number the writes of its object.
func (entry Entry) isOrderedByCursor() bool {
	return !entry.Source.hasVersions() || entry.Object == aging
}

func (entry Entry) isAcknowledged(kind Kind) bool {
	return entry.Kind == kind && entry.Outcome == succeeded
}

// A Cursor is `EPOCH:SEQUENCE`, or empty.
type Cursor string

func cursorOfEventID(id string) Cursor {
	return Cursor(strings.Replace(id, "-", ":", 1))
}

func (cursor Cursor) epoch() string {
	epoch, _, _ := strings.Cut(string(cursor), ":")
	return epoch
}

func (cursor Cursor) sequence() uint64 {
	_, digits, _ := strings.Cut(string(cursor), ":")
	sequence, _ := strconv.ParseUint(digits, 10, 64)
	return sequence
}

func (cursor Cursor) previous() Cursor {
	return Cursor(fmt.Sprint(cursor.epoch(), ":", cursor.sequence()-1))
}

func readHistory(path string) ([]Entry, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var history []Entry
	for lines := json.NewDecoder(file); lines.More(); {
		var entry Entry
		if err := lines.Decode(&entry); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, len(history)+1, err)
		}
		history = append(history, entry)
	}
	return history, nil
}

func filter(entries []Entry, keep func(Entry) bool) []Entry {
	var matching []Entry
	for _, entry := range entries {
		if keep(entry) {
			matching = append(matching, entry)
		}
	}
	return matching
}

// groupBy keeps the order of the entries, and orders the groups by their first.
func groupBy(entries []Entry, key func(Entry) string) [][]Entry {
	var groups [][]Entry
	indexes := map[string]int{}
	for _, entry := range entries {
		index, exists := indexes[key(entry)]
		if !exists {
			index = len(groups)
			indexes[key(entry)] = index
			groups = append(groups, nil)
		}
		groups[index] = append(groups[index], entry)
	}
	return groups
}
