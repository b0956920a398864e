package main

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
)

// A Store is the API of a source whose objects have versions.
type Store interface {
	write(client *Client, entry Entry, request Request) Entry
	read(client *Client, entry Entry) Entry
}

// Versioned lets all clients write one object at once, and then read it on another node.
type Versioned struct {
	store   Store
	objects []string
	// The highest version of each object that a write has returned.
	versions map[string]*atomic.Int64
}

func newVersioned(store Store, objects ...string) *Versioned {
	versions := map[string]*atomic.Int64{}
	for _, object := range objects {
		versions[object] = &atomic.Int64{}
	}
	return &Versioned{store, objects, versions}
}

func (workload *Versioned) work(client *Client, tick int) {
	object := workload.objects[tick%len(workload.objects)]
	// In one tick of five, the clients write different objects.
	if tick%5 == 0 {
		object = workload.objects[client.random.IntN(len(workload.objects))]
	}
	var expect *int
	if client.random.IntN(2) == 0 && object != aging {
		version := int(workload.versions[object].Load())
		expect = &version
	}
	workload.write(client, object, expect)
	workload.read(client, object, (client.home+1+client.random.IntN(2))%len(client.nodes))
}

func (workload *Versioned) write(client *Client, object string, expect *int) Outcome {
	entry, isKeyed := client.newWrite(object)
	entry.Expect = expect
	entry = workload.store.write(client, entry, keyed(entry, isKeyed))
	if entry.Outcome == succeeded {
		raise(workload.versions[object], entry.Version)
	}
	return entry.Outcome
}

func (workload *Versioned) read(client *Client, object string, node int) Outcome {
	entry := client.begin(read, object)
	entry.Node = node
	return workload.store.read(client, entry).Outcome
}

func (workload *Versioned) finish(client *Client) {
	for _, object := range workload.objects {
		outdated := 1
		client.insist("write", func() bool { return workload.write(client, object, nil) == succeeded })
		client.insist("conflict", func() bool {
			return object == aging || workload.write(client, object, &outdated) == conflict
		})
		for node := range client.nodes {
			client.insist("read", func() bool { return workload.read(client, object, node) == succeeded })
		}
	}
}

func (client *Client) insist(what string, attempt func() bool) {
	if !waitUntil(attempt) {
		entry := client.begin(failure, "")
		entry.Detail = "waited in vain for the last " + what
		client.add(entry)
	}
}

func raise(number *atomic.Int64, least int) {
	for old := number.Load(); old < int64(least) && !number.CompareAndSwap(old, int64(least)); {
		old = number.Load()
	}
}

func keyed(entry Entry, isKeyed bool) Request {
	if isKeyed {
		return Request{method: "POST", key: entry.Value, isRepeatable: true}
	}
	return Request{method: "POST"}
}

func expectation(entry Entry) string {
	if entry.Expect == nil {
		return ""
	}
	return fmt.Sprint("?expect=", *entry.Expect)
}

func interpretVersion(entry *Entry, response *Response) {
	var body struct {
		Version, Incarnation int
		Cursor               Cursor
	}
	if response.isSuccess() {
		response.decode(&body)
		entry.Incarnation = body.Incarnation
		entry.Outcome, entry.Version, entry.Cursor = succeeded, body.Version, body.Cursor
	} else if response.Error.Code == "version-conflict" || response.Error.Code == "condition-failed" {
		entry.Outcome, entry.Version = conflict, response.Error.CurrentVersion
	}
}

// Aggregates are the objects of the event log.
type Aggregates struct{}

type batch struct {
	Version, Incarnation int
	Cursor               Cursor
	Events               []struct{ Data string }
}

func (batch batch) value() string {
	if len(batch.Events) != 1 {
		return fmt.Sprint(batch.Events)
	}
	return batch.Events[0].Data
}

func (Aggregates) write(client *Client, entry Entry, request Request) Entry {
	request.path = "events/check/" + entry.Object + "/1" + expectation(entry)
	request.body = fmt.Sprintf(`[{"type":"written","data":%q}]`, entry.Value)
	return client.perform(entry, request, interpretVersion)
}

func (Aggregates) read(client *Client, entry Entry) Entry {
	request := Request{method: "GET", path: "events/check/" + entry.Object + "/1"}
	return client.perform(entry, request, func(entry *Entry, response *Response) {
		var body struct {
			Version, Floor int
			Batches        []batch
		}
		if response.isSuccess() {
			response.decode(&body)
			entry.Outcome, entry.Version, entry.Floor = succeeded, body.Version, body.Floor
		} else if response.Error.Code == "not-found" || response.Error.Code == "aggregate-deleted" {
			entry.Outcome, entry.Floor = succeeded, 1
		}
		for _, batch := range body.Batches {
			entry.Items = append(entry.Items, Item{batch.Version, batch.value(), batch.Cursor})
		}
	})
}

// An EventLog is also trimmed and compacted.
type EventLog struct{ *Versioned }

func (workload EventLog) work(client *Client, tick int) {
	workload.Versioned.work(client, tick)
	floor := int(workload.versions[kept].Load()) - client.random.IntN(3)
	switch choice := client.random.IntN(24); {
	case choice < 3 && floor > 1:
		entry := client.begin(trim, kept)
		entry.Floor = floor
		path := fmt.Sprintf("events/check/%s/1?trim=%d", kept, floor)
		client.perform(entry, Request{method: "POST", path: path, isRepeatable: true}, expectSuccess)
	case choice == 3:
		go workload.compact(client)
	}
}

// finish compacts, so that the replays read what a compaction has left.
func (workload EventLog) finish(client *Client) {
	client.insist("compaction", func() bool { return workload.compact(client) == succeeded })
	workload.Versioned.finish(client)
}

func (EventLog) compact(client *Client) Outcome {
	request := Request{method: "POST", path: "event-log/compact", timeMax: retryTimeMax}
	return client.perform(client.begin(compact, kept), request, expectSuccess).Outcome
}

// Documents are replaced by each write.
type Documents struct{}

// A change has only the hash of the body.
var bodiesByHash sync.Map

func (Documents) write(client *Client, entry Entry, request Request) Entry {
	bodiesByHash.Store(fmt.Sprintf("sha256-%x", sha256.Sum256([]byte(entry.Value))), entry.Value)
	request.method = "PUT"
	request.path = "documents/check/" + entry.Object + "/1.md" + expectation(entry)
	request.body = entry.Value
	return client.perform(entry, request, interpretVersion)
}

func (Documents) read(client *Client, entry Entry) Entry {
	request := Request{method: "GET", path: "documents/check/" + entry.Object + "/1.md"}
	return client.perform(entry, request, func(entry *Entry, response *Response) {
		if response.isSuccess() {
			version, _ := strconv.Atoi(response.header.Get("Tidings-Version"))
			entry.Outcome, entry.Version, entry.Floor = succeeded, version, version
			entry.Items = []Item{{Version: version, Value: string(response.body)}}
		} else if response.status == http.StatusNotFound {
			entry.Outcome, entry.Floor = succeeded, 1
		}
	})
}

// Counters are written by a mutation, which also keeps the last writes of each in a table.
type Counters struct{}

var counters = []string{"0", "1"}

const rowsPerCounter = 3

type row struct {
	ID, Version int
	Value       string
}

type keyedRow struct {
	Key []string
	Row *row
	At  *int
}

func (Counters) write(client *Client, entry Entry, request Request) Entry {
	expect := -1
	if entry.Expect != nil {
		expect = *entry.Expect
	}
	request.path = "mutations/write"
	request.body = fmt.Sprintf(`{"id":%s,"expect":%d,"value":%q}`, entry.Object, expect, entry.Value)
	return client.perform(entry, request, func(entry *Entry, response *Response) {
		var body struct {
			Cursor  Cursor
			Records struct{ Counters []keyedRow }
		}
		response.decode(&body)
		if records := body.Records.Counters; len(records) == 1 && records[0].Row != nil {
			entry.Outcome, entry.Version, entry.Cursor = succeeded, records[0].Row.Version, body.Cursor
		} else if response.Error.Code == "mutation-rejected" {
			entry.Outcome = conflict
		}
	})
}

// read counts only if the result has reached a cursor that includes every earlier commit.
func (Counters) read(client *Client, entry Entry) Entry {
	var results [2]struct {
		Cursor Cursor
		Rows   []keyedRow
	}
	for index, path := range []string{"cursor?scope=query:incremental", "queries/incremental"} {
		request := Request{method: "GET", path: path}
		response, err := client.send(&entry, request)
		if err != nil {
			return entry
		}
		if !response.isSuccess() {
			client.fail(entry, request, response)
			return entry
		}
		response.decode(&results[index])
	}
	if results[0].Cursor != "" && results[1].Cursor.sequence() >= results[0].Cursor.sequence() {
		entry.Outcome = succeeded
		entry.Cursor = results[1].Cursor
		entry = withRows(entry, results[1].Rows)
		client.add(entry)
	}
	return entry
}

// withRows adds the rows of the entry's counter.
func withRows(entry Entry, all []keyedRow) Entry {
	for _, keyed := range all {
		if strconv.Itoa(keyed.Row.ID) == entry.Object {
			entry.Items = append(entry.Items, Item{Version: keyed.Row.Version, Value: keyed.Row.Value})
			entry.Version = keyed.Row.Version
		}
	}
	entry.Floor = entry.Version - rowsPerCounter + 1
	return entry
}

// A Topic is a channel's topic or a held stream, which clients only publish to.
type Topic struct {
	publish func(client *Client) Outcome
}

const topicName = "1"

func (topic Topic) work(client *Client, _ int) {
	topic.publish(client)
}

func (topic Topic) finish(client *Client) {
	client.insist("write", func() bool { return topic.publish(client) == succeeded })
}

func publishToChannel(client *Client) Outcome {
	entry, isKeyed := client.newWrite(topicName)
	request := keyed(entry, isKeyed)
	request.path = "channels/room?id=" + topicName
	request.body = fmt.Sprintf(`{"event":"message","data":%q}`, entry.Value)
	return client.perform(entry, request, interpretVersion).Outcome
}

func publishToHold(client *Client) Outcome {
	return publishToStream(client, topicName, "")
}

func publishToStream(client *Client, name, query string) Outcome {
	entry, isKeyed := client.newWrite(name)
	request := keyed(entry, isKeyed)
	request.path = "holds/" + name + query
	request.body = fmt.Sprintf(`{"data":%q}`, entry.Value)
	return client.perform(entry, request, func(entry *Entry, response *Response) {
		// The response to a repeat has no ID.
		var body struct{ ID string }
		response.decode(&body)
		switch {
		case response.isSuccess():
			entry.Outcome, entry.Cursor = succeeded, cursorOfEventID(body.ID)
		case response.Error.Code == "stream-closed" && request.key != "":
			// A closed stream has forgotten its keys, and an earlier attempt may have succeeded.
			entry.Outcome = unknown
		case response.Error.Code == "stream-closed":
			entry.Outcome = closed
		}
	}).Outcome
}

// FiniteStreams are written one after the other. One client closes each while the others publish.
type FiniteStreams struct {
	// The number of streams whose creation, and whose close, was acknowledged.
	created, ended atomic.Int64
}

const ticksPerStream = 6

func streamName(number int) string {
	return fmt.Sprint("answer-", number)
}

func (streams *FiniteStreams) work(client *Client, tick int) {
	if tick%ticksPerStream == 0 && tick/ticksPerStream%len(client.nodes) == client.home {
		streams.close(client)
	} else {
		streams.publish(client)
	}
}

func (streams *FiniteStreams) finish(client *Client) {
	client.insist("close", func() bool { return streams.close(client) })
	client.insist("write", func() bool { return streams.publish(client) })
}

// open returns the number of the current stream, and whether that exists.
func (streams *FiniteStreams) open(client *Client) (int, bool) {
	number := int(streams.ended.Load())
	if int(streams.created.Load()) > number {
		return number, true
	}
	request := Request{method: "PUT", path: "holds/" + streamName(number), body: `{"idle_ms":600000}`}
	entry := client.perform(client.begin(create, streamName(number)), request, expectSuccess)
	if entry.Outcome == succeeded {
		raise(&streams.created, number+1)
	}
	return number, entry.Outcome == succeeded
}

func (streams *FiniteStreams) publish(client *Client) bool {
	number, exists := streams.open(client)
	if !exists {
		return false
	}
	outcome := publishToStream(client, streamName(number), "?producer=checker")
	if outcome == closed {
		raise(&streams.ended, number+1)
	}
	return outcome == succeeded
}

func (streams *FiniteStreams) close(client *Client) bool {
	number, exists := streams.open(client)
	if !exists {
		return false
	}
	name := streamName(number)
	request := Request{method: "POST", path: "holds/" + name, body: `{"close":true}`, isRepeatable: true}
	entry := client.perform(client.begin(closing, name), request, expectSuccess)
	if entry.Outcome == succeeded {
		raise(&streams.ended, number+1)
	}
	return entry.Outcome == succeeded
}
