package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"syscall"
	"time"
)

const (
	// Shorter than an election, so that some writes take effect after their client has given up.
	requestTimeMax = 3 * time.Second
	// Well within the minute for which a held stream remembers an ID.
	retryTimeMax = 20 * time.Second
	retryPause   = 250 * time.Millisecond
	noNode       = -1
)

// Unlike the default one, it takes no proxy from the environment.
var transport = &http.Transport{MaxIdleConnsPerHost: 16, IdleConnTimeout: 4 * time.Second}

// A Client sends one request at a time, first to its home node.
type Client struct {
	*Recorder
	source Source
	name   string
	home   int
	random *rand.Rand
	values int
}

// A Request goes to a path below `/v1/`.
type Request struct {
	method, path, body string
	// The Idempotency-Key.
	key string
	// True if it may be sent again, to the next node.
	isRepeatable bool
	// Replaces requestTimeMax.
	timeMax time.Duration
}

// A Response is one that no retry would change.
type Response struct {
	status int
	header http.Header
	body   []byte
	Error  struct {
		Code           string
		CurrentVersion int  `json:"current_version"`
		RetryAfter     *int `json:"retry_after_ms"`
		Head           Cursor
	}
}

var (
	errNotSent = errors.New("no node has received the request")
	errUnknown = errors.New("the outcome is unknown")
)

func (recorder *Recorder) newClient(source Source, name string, home int) *Client {
	name = fmt.Sprintf("%s-%s", source, name)
	return &Client{recorder, source, name, home, recorder.newRandom(name), 0}
}

func (client *Client) newValue() string {
	client.values++
	return fmt.Sprintf("%s-%d", client.name, client.values)
}

func (client *Client) begin(kind Kind, object string) Entry {
	return Entry{
		Source: client.source,
		Object: object,
		Kind:   kind,
		Client: client.name,
		Node:   client.home,
		Call:   client.now(),
	}
}

// newWrite returns a write, and whether it is to be retried with a key instead of left unknown.
func (client *Client) newWrite(object string) (Entry, bool) {
	entry := client.begin(write, object)
	entry.Value = client.newValue()
	// Retention frees keys too.
	return entry, object != aging && client.random.IntN(2) == 0
}

// send moves `entry` to the node that has responded.
func (client *Client) send(entry *Entry, request Request) (*Response, error) {
	outcome := errNotSent
	for deadline := time.Now().Add(retryTimeMax); ; time.Sleep(retryPause) {
		response, err := exchange(client.nodes[entry.Node], request)
		if err == nil {
			return response, nil
		}
		if !errors.Is(err, syscall.ECONNREFUSED) || request.key != "" {
			// With a key, Go itself repeats a request whose connection breaks.
			outcome = errUnknown
		}
		entry.Detail = err.Error()
		if !request.isRepeatable || time.Now().After(deadline) {
			return nil, outcome
		}
		entry.Node = (entry.Node + 1) % len(client.nodes)
	}
}

func exchange(address string, request Request) (*Response, error) {
	url := "http://" + address + "/v1/" + request.path
	outgoing, err := http.NewRequest(request.method, url, strings.NewReader(request.body))
	if err != nil {
		return nil, err
	}
	if request.key != "" {
		outgoing.Header.Set("Idempotency-Key", request.key)
	}
	sender := http.Client{Transport: transport, Timeout: cmp.Or(request.timeMax, requestTimeMax)}
	incoming, err := sender.Do(outgoing)
	if err != nil {
		return nil, err
	}
	defer incoming.Body.Close()
	response := &Response{status: incoming.StatusCode, header: incoming.Header}
	if response.body, err = io.ReadAll(incoming.Body); err != nil {
		return nil, err
	}
	if !response.isSuccess() {
		response.decode(response)
	}
	if response.status == http.StatusServiceUnavailable || response.Error.RetryAfter != nil {
		return nil, errors.New(response.Error.Code)
	}
	return response, nil
}

func (response *Response) isSuccess() bool {
	return response.status/100 == 2
}

// decode leaves `target` empty if the body is no such JSON, which then shows as an anomaly.
func (response *Response) decode(target any) {
	_ = json.Unmarshal(response.body, target)
}

// perform sends a request, and records it. `interpret` sets the outcome of a response that it expects.
func (client *Client) perform(entry Entry, request Request, interpret func(*Entry, *Response)) Entry {
	response, err := client.send(&entry, request)
	if err == nil {
		interpret(&entry, response)
	} else if err == errUnknown && entry.Kind != read {
		entry.Outcome = unknown
	} else {
		return entry
	}
	if entry.Outcome == "" {
		client.fail(entry, request, response)
		entry.Outcome = unknown
	}
	if entry.Kind != read || entry.Outcome == succeeded {
		client.add(entry)
	}
	return entry
}

func (client *Client) fail(entry Entry, request Request, response *Response) {
	entry.Kind = failure
	entry.Detail = fmt.Sprintf("%s %s: %d %s", request.method, request.path, response.status, response.body)
	client.add(entry)
}

func expectSuccess(entry *Entry, response *Response) {
	if response.isSuccess() {
		entry.Outcome = succeeded
	}
}
