package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// A Subscriber always reconnects with its cursor, to its home node or, without one, to another.
type Subscriber struct {
	*Client
	// Nil for a reader of all finite streams.
	objects []string
	follow  follower
	node    int
	cursor  Cursor
	// The number of finite streams that it has read.
	streams int

	// True from the first frame of a connection until it ends.
	isLive      bool
	firstCursor Cursor
	// How far it has come. That only ends a wait, and is not part of the verdict.
	versions map[string]int
	received map[string]bool
	passed   Cursor
}

func (recorder *Recorder) subscribe(client *Client, objects []string, since Cursor, follow follower) {
	subscriber := &Subscriber{
		Client:   client,
		objects:  objects,
		follow:   follow,
		cursor:   since,
		versions: map[string]int{},
		received: map[string]bool{},
	}
	recorder.subscribers = append(recorder.subscribers, subscriber)
	go subscriber.run()
}

func (recorder *Recorder) startSubscribers(streams *FiniteStreams) error {
	for home := noNode; home < len(recorder.nodes); home++ {
		start := func(source Source, name string, objects []string, follow follower) {
			if home != noNode {
				name = fmt.Sprint(name, "@", home)
			}
			recorder.subscribe(recorder.newClient(source, name, home), objects, "", follow)
		}
		topic := []string{topicName}
		start(channels, "watch", topic, watch("channel:room?id="+topicName, deliverChange))
		start(holds, "watch", topic, watch("hold:"+topicName, deliverChange))
		start(finite, "reader", nil, readStreams(streams))
		for _, object := range []string{kept, bounded} {
			start(documents, object, []string{object}, watch("doc:/check/"+object+"/", deliverChange))
		}
		for _, object := range []string{kept, bounded, aging} {
			start(events, object, []string{object}, watch("events:check/"+object, deliverChange))
			if home == noNode {
				start(events, "projection-"+object, []string{object}, project)
			}
		}
		for _, query := range []string{"incremental", "executed"} {
			start(mutations, query, counters, watch("query:"+query, (&Result{}).deliver))
		}
		if home == noNode {
			start(holds, "proxied", topic, func(stay context.Context, subscriber *Subscriber) {
				subscriber.hold(stay, "stream", topicName)
			})
		}
	}
	// A finite stream is read from its start.
	return recorder.waitForEach("subscribe", func(subscriber *Subscriber) bool {
		return subscriber.firstCursor != "" || subscriber.source == finite
	})
}

// startReplays has each subscriber start over, which shows what a node has lost after delivering it.
func (recorder *Recorder) startReplays() {
	for _, original := range recorder.subscribers {
		since := original.firstCursor
		if original.source == finite {
			since = ""
		}
		if original.source != mutations {
			name := strings.TrimPrefix(original.name, string(original.source)+"-") + "-replay"
			client := recorder.newClient(original.source, name, original.home)
			recorder.subscribe(client, original.objects, since, original.follow)
		}
	}
}

// A follower receives from the subscriber's node until `stay` or the connection ends.
type follower func(stay context.Context, subscriber *Subscriber)

func (subscriber *Subscriber) run() {
	for {
		length := time.Hour
		if subscriber.home == noNode {
			length = time.Duration(500+subscriber.random.IntN(2000)) * time.Millisecond
			subscriber.node = (subscriber.node + 1 + subscriber.random.IntN(2)) % len(subscriber.nodes)
		} else {
			subscriber.node = subscriber.home
		}
		stay, leave := context.WithTimeout(context.Background(), length)
		subscriber.follow(stay, subscriber)
		leave()
		subscriber.mutex.Lock()
		subscriber.isLive = false
		subscriber.mutex.Unlock()
		time.Sleep(retryPause)
	}
}

func (subscriber *Subscriber) covers(written Entry) bool {
	return written.Source == subscriber.source &&
		(subscriber.objects == nil || slices.Contains(subscriber.objects, written.Object))
}

func (subscriber *Subscriber) hasReceived(written Entry) bool {
	switch {
	case !subscriber.covers(written):
		return false
	case subscriber.source != mutations && written.Cursor != "" &&
		subscriber.passed.sequence() >= written.Cursor.sequence():
		return true
	case !written.isOrderedByCursor():
		return subscriber.versions[written.Object] >= written.Version
	}
	return subscriber.received[written.Value]
}

func (subscriber *Subscriber) deliver(entry Entry) {
	entry.Source, entry.Client, entry.Node = subscriber.source, subscriber.name, subscriber.node
	if entry.Object == "" {
		entry.Object = subscriber.objects[0]
	}
	// Heartbeats would be most of the history.
	if entry.Kind != position || entry.Cursor != subscriber.cursor || entry.Cursor == "" {
		subscriber.add(entry)
	}
	if entry.Cursor != "" {
		subscriber.cursor = entry.Cursor
	}
	subscriber.mutex.Lock()
	defer subscriber.mutex.Unlock()
	subscriber.isLive = entry.Kind != failure
	subscriber.versions[entry.Object] = max(subscriber.versions[entry.Object], entry.Version)
	subscriber.received[entry.Value] = true
	if entry.Kind == gap || entry.Object == aging {
		subscriber.passed = entry.Cursor
	}
	if subscriber.firstCursor == "" {
		subscriber.firstCursor = entry.Cursor
	}
}

// open returns nil if the node is unavailable.
func (subscriber *Subscriber) open(stay context.Context, target string, header http.Header) *http.Response {
	request, _ := http.NewRequestWithContext(stay, "GET", target, nil)
	request.Header = header
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil
	}
	if response.StatusCode/100 == 2 {
		return response
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusServiceUnavailable {
		detail := fmt.Sprintf("%s: %s %s", target, response.Status, body)
		subscriber.deliver(Entry{Kind: failure, Object: "-", Detail: detail})
	}
	return nil
}

// eachLine returns true if the body has ended cleanly. It drops a line that was cut.
func eachLine(body io.ReadCloser, receive func(line string)) bool {
	defer body.Close()
	for lines := bufio.NewReader(body); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return err == io.EOF
		}
		receive(strings.TrimRight(line, "\r\n"))
	}
}

// A Frame is a line of a watch.
type Frame struct {
	Op, Event, Data, Hash, Reason  string
	Cursor                         Cursor
	Version, Incarnation, From, To int
	RetryAfter                     *int `json:"retry_after_ms"`
	Error                          *Frame
	Rows                           []keyedRow
	Set                            []json.RawMessage
	Drop                           [][]string
}

func watch(scope string, receive func(*Subscriber, Frame) error) follower {
	return func(stay context.Context, subscriber *Subscriber) {
		query := url.Values{"scope": {scope}}
		if subscriber.cursor != "" {
			query.Set("since", string(subscriber.cursor))
		}
		target := "http://" + subscriber.nodes[subscriber.node] + "/v1/watch?" + query.Encode()
		response := subscriber.open(stay, target, http.Header{"Accept": {"application/x-ndjson"}})
		if response == nil {
			return
		}
		eachLine(response.Body, func(line string) {
			var frame Frame
			err := json.Unmarshal([]byte(line), &frame)
			if frame.Error != nil && frame.Error.RetryAfter == nil ||
				frame.Op == "closing" && frame.RetryAfter == nil {
				err = fmt.Errorf("the client is not to retry")
			}
			if err == nil && frame.Cursor != "" {
				err = receive(subscriber, frame)
			}
			if err != nil && line != "" {
				subscriber.deliver(Entry{Kind: failure, Detail: fmt.Sprint(err, ": ", line)})
			}
		})
	}
}

func deliverChange(subscriber *Subscriber, frame Frame) error {
	entry := Entry{Kind: change, Cursor: frame.Cursor}
	switch {
	case frame.Op == "gap":
		entry.Kind, entry.Detail = gap, frame.Reason
	case frame.Op == "publish":
		body, _ := bodiesByHash.Load(frame.Hash)
		entry.Version, entry.Value = frame.Version, fmt.Sprint(body)
	case frame.Op == "write" && frame.From != frame.To:
		return fmt.Errorf("no write has several versions")
	case frame.Op == "write":
		entry.Version, entry.Incarnation = frame.To, frame.Incarnation
	case frame.Event == "message":
		entry.Value = frame.Data
	default:
		entry.Kind = position
	}
	subscriber.deliver(entry)
	return nil
}

// A Result has the rows of a live query, from its first snapshot on.
type Result struct {
	rows        []keyedRow
	hasSnapshot bool
}

func (result *Result) deliver(subscriber *Subscriber, frame Frame) error {
	switch {
	case frame.Op == "gap" && frame.Reason == "malformed":
		return fmt.Errorf("the cursor was the server's own")
	case frame.Op == "gap":
		result.hasSnapshot = false
		subscriber.deliver(Entry{Kind: gap, Cursor: frame.Cursor, Detail: frame.Reason})
	case frame.Op == "snapshot":
		*result = Result{frame.Rows, true}
	}
	// Sequence 0 means that a snapshot follows.
	if frame.Cursor.sequence() == 0 {
		subscriber.cursor = frame.Cursor
		return nil
	}
	if !result.hasSnapshot {
		return fmt.Errorf("a snapshot was due")
	}
	if err := result.patch(frame); err != nil {
		return err
	}
	for _, counter := range counters {
		entry := Entry{Kind: rows, Object: counter, Cursor: frame.Cursor}
		subscriber.deliver(withRows(entry, result.rows))
	}
	return nil
}

func (result *Result) patch(frame Frame) error {
	take := func(key []string) (int, *row) {
		for index, keyed := range result.rows {
			if slices.Equal(keyed.Key, key) {
				result.rows = slices.Delete(result.rows, index, index+1)
				return index, keyed.Row
			}
		}
		return -1, &row{}
	}
	for _, key := range frame.Drop {
		if index, _ := take(key); index < 0 {
			return fmt.Errorf("the dropped row %v does not exist", key)
		}
	}
	for _, text := range frame.Set {
		var keyed keyedRow
		if err := json.Unmarshal(text, &keyed); err != nil {
			return err
		}
		// Decoding it again, over the old row, keeps the columns that it omits.
		var index int
		index, keyed.Row = take(keyed.Key)
		_ = json.Unmarshal(text, &keyed)
		if keyed.At != nil {
			index = *keyed.At
		}
		if index < 0 || index > len(result.rows) {
			return fmt.Errorf("the row %v has no valid position", keyed.Key)
		}
		result.rows = slices.Insert(result.rows, index, keyed)
	}
	return nil
}

// project reads one page of the event log, and then pauses so that trims overtake it.
func project(stay context.Context, subscriber *Subscriber) {
	defer func() { <-stay.Done() }()
	request := Request{method: "GET", path: "event-log?scope=events:check/" + subscriber.objects[0]}
	if subscriber.cursor != "" {
		request.path += "&since=" + string(subscriber.cursor)
	}
	response, err := exchange(subscriber.nodes[subscriber.node], request)
	if err != nil {
		return
	}
	if !response.isSuccess() {
		subscriber.deliver(Entry{Kind: failure, Detail: string(response.body)})
		return
	}
	var page struct {
		Batches []batch
		Omitted []struct{ From, To int }
		Cursor  Cursor
	}
	response.decode(&page)
	// Expired changes have no versions, so they count as a gap wherever the page has room for one.
	hasGaps := subscriber.objects[0] == aging && len(page.Omitted) > 0
	reportOmitted := func(before int, cursor Cursor) {
		if hasGaps {
			subscriber.deliver(Entry{Kind: gap, Cursor: cursor})
		}
		for ; !hasGaps && len(page.Omitted) > 0 && page.Omitted[0].From <= before; page.Omitted = page.Omitted[1:] {
			subscriber.deliver(Entry{Kind: omitted, Floor: page.Omitted[0].From, Version: page.Omitted[0].To})
		}
	}
	for _, batch := range page.Batches {
		reportOmitted(batch.Version, batch.Cursor.previous())
		subscriber.deliver(Entry{
			Kind:        change,
			Cursor:      batch.Cursor,
			Version:     batch.Version,
			Incarnation: batch.Incarnation,
			Value:       batch.value(),
		})
	}
	reportOmitted(math.MaxInt, page.Cursor)
	subscriber.deliver(Entry{Kind: position, Cursor: page.Cursor})
}

// serveBackend holds the request for `/MODE/NAME` on the stream with that name.
func serveBackend(address string) error {
	listener, err := net.Listen("tcp", address)
	if err == nil {
		go http.Serve(listener, http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
			mode, name, _ := strings.Cut(request.URL.Path[1:], "/")
			response.Header().Set("M0-Hold", mode)
			response.Header().Set("M0-Channel", name)
		}))
	}
	return err
}

// hold reads server-sent events through the proxy. It returns true if they have ended cleanly.
func (subscriber *Subscriber) hold(stay context.Context, mode, name string) bool {
	header := http.Header{}
	// An empty ID asks a finite stream for IDs.
	header.Set("Last-Event-ID", strings.Replace(string(subscriber.cursor), ":", "-", 1))
	response := subscriber.open(stay, "http://"+subscriber.proxies[subscriber.node]+"/"+mode+"/"+name, header)
	if response == nil {
		return false
	}
	fields := map[string]string{}
	return eachLine(response.Body, func(line string) {
		if field, value, _ := strings.Cut(line, ": "); line != "" {
			fields[field] = value
			return
		}
		entry := Entry{Object: name, Cursor: cursorOfEventID(fields["id"])}
		switch {
		case fields["event"] == "m0-gap":
			entry.Kind, entry.Detail = gap, fields["data"]
		case fields["data"] != "" && (fields["event"] == "" || fields["event"] == "message"):
			entry.Kind, entry.Value = change, fields["data"]
		case entry.Cursor != "":
			entry.Kind = position
		}
		if entry.Kind != "" {
			subscriber.deliver(entry)
		}
		clear(fields)
	})
}

// readStreams reads each finite stream to its clean end.
func readStreams(streams *FiniteStreams) follower {
	return func(stay context.Context, subscriber *Subscriber) {
		for int64(subscriber.streams) < streams.created.Load() {
			name := streamName(subscriber.streams)
			if !subscriber.hold(stay, "finite", name) {
				return
			}
			subscriber.deliver(Entry{Kind: end, Object: name})
			subscriber.cursor = ""
			subscriber.streams++
		}
	}
}
