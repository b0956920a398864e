package main

import (
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
)

// A search takes milliseconds, so only an illegal history can reach this.
const searchTimeMax = time.Minute

// The operation that follows all others. A write that never took effect is ordered after it.
const (
	epilogue   Kind  = "epilogue"
	epilogueAt int64 = math.MaxInt64 / 2
)

// The state of an object. The Sequence has already checked the values.
type state struct {
	version, floor   int
	isClosed, isOver bool
}

// step returns whether `request` can have its response in `now`, and the state after it.
func (sequence *Sequence) step(now state, request Entry) (bool, state) {
	next := now
	switch request.Kind {
	case write:
		return sequence.stepWrite(now, request)
	case read:
		if sequence.source != events {
			return request.Version == now.version, now
		}
		if sequence.object == aging && len(request.Items) == 0 {
			next.floor = now.version + 1
			return sequence.isRemovable(now.version, request.Return), next
		}
		// Retention is a trim that no client has sent.
		if sequence.object != kept {
			next.floor = max(now.floor, request.Floor)
		}
		return request.Version == now.version && request.Floor == next.floor, next
	case trim:
		next.floor = max(now.floor, request.Floor)
	case closing:
		next.isClosed = true
	case epilogue:
		next.isOver = true
	}
	return true, next
}

func (sequence *Sequence) stepWrite(now state, request Entry) (bool, state) {
	isExpected := request.Expect == nil || *request.Expect == now.version
	next := now
	next.version++
	switch request.Outcome {
	case succeeded:
		return isExpected && !now.isClosed && request.Version == next.version, next
	case conflict:
		return !isExpected && (request.Version == 0 || request.Version == now.version), now
	case closed:
		return now.isClosed, now
	}
	if now.isOver {
		return true, now
	}
	_, isTaken := sequence.values[next.version]
	return isExpected && !now.isClosed && !isTaken, next
}

func (sequence *Sequence) operations() []porcupine.Operation {
	operations := []porcupine.Operation{
		{Input: Entry{Kind: epilogue}, Call: epilogueAt, Return: epilogueAt},
	}
	clients := map[string]int{}
	for _, entry := range sequence.entries {
		if entry.Kind != write && entry.Kind != read && entry.Kind != trim && entry.Kind != closing {
			continue
		}
		if entry.Outcome == unknown {
			entry.Return = epilogueAt + 1
		}
		if entry.Kind == write && (entry.Outcome == succeeded || entry.Outcome == unknown) {
			if version, isSeen := sequence.versionOf[entry.Value]; isSeen {
				// It has taken effect by the time that anybody knows of it.
				entry.Return = max(entry.Call, min(entry.Return, sequence.knownAt[version]))
				entry.Outcome = succeeded
				entry.Version = version
			}
		}
		if clients[entry.Client] == 0 {
			clients[entry.Client] = len(clients) + 1
		}
		operations = append(operations, porcupine.Operation{
			ClientId: clients[entry.Client],
			Input:    entry,
			Call:     entry.Call,
			Return:   entry.Return,
		})
	}
	return operations
}

func checkLinearizable(sequence *Sequence, verdict *Verdict) {
	model := porcupine.Model{
		Init: func() any { return state{floor: 1} },
		Step: func(now, request, _ any) (bool, any) {
			return sequence.step(now.(state), request.(Entry))
		},
		DescribeOperation: func(request, _ any) string { return request.(Entry).String() },
		DescribeState:     func(now any) string { return fmt.Sprintf("%+v", now) },
	}
	operations := sequence.operations()
	result, info := porcupine.CheckOperationsVerbose(model, operations, searchTimeMax)
	if result == porcupine.Ok {
		return
	}
	name := fmt.Sprintf("%s-%s", sequence.source, sequence.object)
	reason := fmt.Sprintf("the search for an order of %s ended as %q", name, result)
	if verdict.directory != "" {
		path := filepath.Join(verdict.directory, name+".html")
		if porcupine.VisualizePath(model, info, path) == nil {
			reason += "; see " + path
		}
	}
	verdict.report(notLinearizable, reason, firstUnordered(operations, info))
}

// firstUnordered returns the earliest response that the longest legal order does not explain.
func firstUnordered(operations []porcupine.Operation, info porcupine.LinearizationInfo) Entry {
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	isOrdered := map[int]bool{}
	for _, index := range longest {
		isOrdered[index] = true
	}
	first := operations[0]
	for index, operation := range operations {
		if !isOrdered[index] && operation.Return < first.Return {
			first = operation
		}
	}
	return first.Input.(Entry)
}
