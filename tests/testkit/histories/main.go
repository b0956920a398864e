// Command histories records what competing clients see of a cluster, and checks it.
//
//	histories record FLAGS FILE   runs the clients (record.go, sources.go, subscribers.go)
//	histories check FILE          lists the anomalies (check.go)
//	histories plant FILE          alters a clean history, and expects to find each alteration
//
// The test `cluster::histories` of the server starts the cluster and injects the faults.
//
// Every source but the mailboxes has the same model. An object, such as an aggregate, a document
// or a topic, is a sequence of values, and no two writes have the same value. The checker
//
//  1. finds the value of each version in the responses and deliveries (sequence.go),
//  2. has Porcupine search for an order of the requests that respects real time (linearize.go),
//  3. and compares each subscriber's deliveries with the sequence (deliveries.go).
package main

import (
	"errors"
	"fmt"
	"os"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(arguments []string) error {
	switch {
	case len(arguments) > 1 && arguments[0] == "record":
		return record(arguments[1:])
	case len(arguments) == 2 && arguments[0] == "check":
		return checkFile(arguments[1])
	case len(arguments) == 2 && arguments[0] == "plant":
		return plantInFile(arguments[1])
	}
	return errors.New("usage: histories record FLAGS FILE | check FILE | plant FILE")
}
