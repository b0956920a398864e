package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The clients of a source all act at the same moments, so they compete even under a light load.
	tickLength = 600 * time.Millisecond
	// How long the cluster can take to do what a request of the test waits for.
	patience = time.Minute
)

// A Recorder runs the clients, and writes their history.
type Recorder struct {
	nodes, proxies []string
	seed           uint64
	started        time.Time
	isStopping     atomic.Bool
	writers        sync.WaitGroup
	workloads      map[Source]Workload
	subscribers    []*Subscriber

	// Guards the rest, and the progress of each subscriber.
	mutex        sync.Mutex
	output       *json.Encoder
	acknowledged []Entry
}

// A Workload is what the clients of one source do.
type Workload interface {
	work(client *Client, tick int)
	// finish runs after the faults, when the other clients have stopped.
	finish(client *Client)
}

// record obeys the requests on stdin, and replies to each with a line: `ok`, or what has failed.
//
//	progress [NODE]   waits until every other node has accepted writes, and delivered those of all
//	notice NODE       waits until the subscribers of that node know that they receive nothing
//	finish            stops the writers, reads on every node, and lets the subscribers catch up
func record(arguments []string) error {
	flags := flag.NewFlagSet("record", flag.ExitOnError)
	seed := flags.Uint64("seed", 1, "chooses the requests")
	binary := flags.String("tidings", "", "the server's binary, for the commands of mailboxes")
	nodes := flags.String("nodes", "", "the HTTP address of each node, separated by commas")
	proxies := flags.String("proxies", "", "the address of each node's proxy, likewise")
	backend := flags.String("backend", "", "where to serve the backend of the proxies")
	flags.Parse(arguments)
	file, err := os.Create(flags.Arg(0))
	if err != nil {
		return err
	}
	if err := serveBackend(*backend); err != nil {
		return err
	}
	streams := &FiniteStreams{}
	recorder := &Recorder{
		nodes:   strings.Split(*nodes, ","),
		proxies: strings.Split(*proxies, ","),
		seed:    *seed,
		started: time.Now(),
		output:  json.NewEncoder(file),
		workloads: map[Source]Workload{
			channels:  Topic{publishToChannel},
			documents: newVersioned(Documents{}, kept, bounded),
			events:    EventLog{newVersioned(Aggregates{}, kept, bounded, aging)},
			finite:    streams,
			holds:     Topic{publishToHold},
			mailboxes: &Mailbox{binary: *binary},
			mutations: newVersioned(Counters{}, counters...),
		},
	}
	if err := recorder.startSubscribers(streams); err != nil {
		return err
	}
	recorder.startWriters()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := recorder.obey(lines.Text()); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
	return nil
}

func (recorder *Recorder) obey(request string) error {
	verb, argument, _ := strings.Cut(request, " ")
	node, err := strconv.Atoi(argument)
	if err != nil {
		node = noNode
	}
	switch verb {
	case "progress":
		return recorder.waitForProgress(node)
	case "notice":
		return recorder.waitForEach("learn of the outage", func(subscriber *Subscriber) bool {
			return subscriber.home != node || !subscriber.isLive
		})
	case "finish":
		recorder.finish()
		return nil
	}
	return fmt.Errorf("unknown request %q", request)
}

func (recorder *Recorder) now() int64 {
	return recorder.started.UnixMicro() + time.Since(recorder.started).Microseconds()
}

// add appends an entry that ends now.
func (recorder *Recorder) add(entry Entry) {
	entry.Return = recorder.now()
	recorder.mutex.Lock()
	defer recorder.mutex.Unlock()
	if entry.isAcknowledged(write) {
		recorder.acknowledged = append(recorder.acknowledged, entry)
	}
	if err := recorder.output.Encode(entry); err != nil {
		log.Fatal(err)
	}
}

func (recorder *Recorder) newRandom(name string) *rand.Rand {
	var seed [32]byte
	copy(seed[:], fmt.Sprint(recorder.seed, name))
	return rand.New(rand.NewChaCha8(seed))
}

func (recorder *Recorder) startWriters() {
	for index, source := range allSources {
		// The sources take turns within a tick.
		origin := time.Now().Add(-tickLength * time.Duration(index) / time.Duration(len(allSources)))
		for node := range recorder.nodes {
			client := recorder.newClient(source, fmt.Sprint(node), node)
			recorder.writers.Add(1)
			go func() {
				defer recorder.writers.Done()
				for !recorder.isStopping.Load() {
					tick := time.Since(origin)/tickLength + 1
					time.Sleep(time.Until(origin.Add(tick * tickLength)))
					recorder.workloads[source].work(client, int(tick))
				}
			}()
		}
	}
}

func (recorder *Recorder) waitForProgress(faulty int) error {
	since := recorder.now()
	return recorder.waitForEach("receive new writes", func(subscriber *Subscriber) bool {
		if faulty != noNode && subscriber.home == faulty {
			return true
		}
		hasReceived := false
		// A node's write can be to another object of the source, which has subscribers too.
		nodes := map[int]bool{faulty: true}
		for _, entry := range recorder.acknowledged {
			if entry.Call > since && entry.Source == subscriber.source {
				isReceived := subscriber.hasReceived(entry)
				hasReceived = hasReceived || isReceived
				if isReceived || !subscriber.covers(entry) {
					nodes[entry.Node] = true
				}
			}
		}
		delete(nodes, noNode)
		return hasReceived && len(nodes) == len(recorder.nodes)
	})
}

func (recorder *Recorder) finish() {
	recorder.isStopping.Store(true)
	recorder.writers.Wait()
	since := recorder.now()
	for source, workload := range recorder.workloads {
		recorder.writers.Add(1)
		go func() {
			defer recorder.writers.Done()
			workload.finish(recorder.newClient(source, "last", 0))
		}()
	}
	recorder.writers.Wait()
	recorder.startReplays()
	err := recorder.waitForEach("catch up", func(subscriber *Subscriber) bool {
		return !slices.ContainsFunc(recorder.acknowledged, func(entry Entry) bool {
			return entry.Call >= since && subscriber.covers(entry) && !subscriber.hasReceived(entry)
		})
	})
	if err != nil {
		recorder.add(Entry{Source: events, Kind: failure, Detail: err.Error()})
	}
	// The file must not change while it is checked.
	recorder.mutex.Lock()
}

// waitForEach waits until `isDone` holds for one subscriber after the other.
func (recorder *Recorder) waitForEach(action string, isDone func(*Subscriber) bool) error {
	for _, subscriber := range recorder.subscribers {
		succeeds := waitUntil(func() bool {
			recorder.mutex.Lock()
			defer recorder.mutex.Unlock()
			return isDone(subscriber)
		})
		if !succeeds {
			return fmt.Errorf("waited in vain for %s to %s", subscriber.name, action)
		}
	}
	return nil
}

func waitUntil(condition func() bool) bool {
	for deadline := time.Now().Add(patience); !condition(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}
