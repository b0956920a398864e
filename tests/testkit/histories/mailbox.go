package main

import (
	"bytes"
	"context"
	"encoding/json"
	"os/exec"
	"strings"
	"sync"
	"time"
)

const (
	agent = "worker"
	lease = 2 * time.Second
	// Each command is a process, which costs more than a request.
	ticksPerMessage = 4
)

// checkMailbox needs no search, because the attempts order the claims of a message.
//
// A write is a `send`. Each entry's Value is the text of its message, and its Version the attempt.
func checkMailbox(entries []Entry, verdict *Verdict) {
	emptyClaims := filter(entries, func(entry Entry) bool {
		return entry.Kind == claim && entry.Outcome == conflict
	})
	ofMessages := filter(entries, func(entry Entry) bool { return entry.Value != "" })
	for _, message := range groupBy(ofMessages, func(entry Entry) string { return entry.Value }) {
		sends := filter(message, func(entry Entry) bool { return entry.Kind == write })
		claims := filter(message, func(entry Entry) bool { return entry.isAcknowledged(claim) })
		if len(sends) == 0 {
			verdict.report(inventedValue, "nobody has sent it", message[0])
			continue
		}
		send := sends[0]
		if send.Outcome == succeeded && len(claims) == 0 {
			verdict.report(lostWrite, "no worker has received it", send)
		}
		for index, later := range claims {
			for other, earlier := range claims {
				isHeld := earlier.Version == later.Version ||
					earlier.Version < later.Version && later.Return < earlier.Call+lease.Microseconds()
				if earlier.Object != later.Object {
					verdict.report(repeatedWrite, "it has two paths", earlier, later)
				} else if other != index && isHeld {
					verdict.report(doubleClaim, "the first lease had not expired", earlier, later)
				}
			}
			for _, entry := range message {
				if entry.isAcknowledged(closing) && entry.Version < later.Version {
					verdict.report(doubleClaim, "an earlier worker has closed it", entry, later)
				}
			}
			for _, empty := range emptyClaims {
				isOpen := send.Outcome == succeeded && send.Return < empty.Call
				if isOpen && later.Version == 1 && empty.Return < later.Call {
					verdict.report(hiddenMessage, "it was open all the time", send, empty, later)
				}
			}
		}
	}
}

// A Mailbox runs the server's own commands, since they implement the leases.
type Mailbox struct {
	binary string
	// The texts that were sent, or claimed, with an acknowledgement.
	sent, claimed sync.Map
}

type mailboxReply struct {
	Name, Body string
	Attempt    int
}

// work lets one client send a message, and all compete for it in the next tick.
func (mailbox *Mailbox) work(client *Client, tick int) {
	if tick%ticksPerMessage == 0 && tick/ticksPerMessage%len(client.nodes) == client.home {
		mailbox.send(client)
	}
	if tick%ticksPerMessage == 1 {
		mailbox.claim(client)
	}
}

func (mailbox *Mailbox) send(client *Client) {
	entry := client.begin(write, "")
	entry.Value = client.newValue()
	entry.Object = mailbox.run(client, &entry, "send", agent).Name
	if entry.Outcome == succeeded {
		mailbox.sent.Store(entry.Value, true)
	}
	client.add(entry)
}

func (mailbox *Mailbox) claim(client *Client) {
	worker := client.newValue()
	entry := client.begin(claim, "")
	reply := mailbox.run(client, &entry, "claim", agent, "--as", worker, "--lease", lease.String())
	entry.Object = reply.Name
	entry.Value = strings.TrimSpace(reply.Body)
	entry.Version = reply.Attempt
	client.add(entry)
	if entry.Outcome != succeeded {
		return
	}
	mailbox.claimed.Store(entry.Value, true)
	// A slow worker competes with the one that takes over.
	if client.random.IntN(4) == 0 && !client.isStopping.Load() {
		time.Sleep(lease + time.Duration(client.random.IntN(4000))*time.Millisecond)
	}
	entry.Kind = closing
	entry.Call = client.now()
	mailbox.run(client, &entry, "close", reply.Name, "--as", worker)
	client.add(entry)
}

// finish claims until every acknowledged message has been claimed.
func (mailbox *Mailbox) finish(client *Client) {
	mailbox.send(client)
	waitUntil(func() bool {
		isDrained := true
		mailbox.sent.Range(func(text, _ any) bool {
			_, isDrained = mailbox.claimed.Load(text)
			return isDrained
		})
		if !isDrained {
			mailbox.claim(client)
		}
		return isDrained
	})
}

func (mailbox *Mailbox) run(client *Client, entry *Entry, arguments ...string) mailboxReply {
	deadline, cancel := context.WithTimeout(context.Background(), 2*requestTimeMax)
	defer cancel()
	command := exec.CommandContext(deadline, mailbox.binary, "mailbox")
	command.Args = append(command.Args, arguments...)
	command.Args = append(command.Args, "--json", "--url", "http://"+client.nodes[entry.Node])
	command.Stdin = strings.NewReader(entry.Value)
	var stderr bytes.Buffer
	command.Stderr = &stderr
	output, err := command.Output()
	entry.Detail = stderr.String()
	var reply mailboxReply
	switch {
	case err == nil && json.Unmarshal(output, &reply) == nil:
		entry.Outcome = succeeded
	case strings.Contains(entry.Detail, "no message for"), strings.Contains(entry.Detail, "lease lost"):
		entry.Outcome = conflict
	default:
		entry.Outcome = unknown
	}
	return reply
}
