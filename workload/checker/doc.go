// Package checker records what happens in a test run and checks it against weida's guarantees. A history holds every
// client call with its result, every injected fault, and the contents of the nodes' disks.
//
// On disk a history is a directory with one file per client and one JSON event per line. A client records a call before
// it makes it and the result after it arrives. The files of all processes on one machine merge by their
// timestamps. A history that cannot be read completely is rejected.
//
// A Checker takes the events in that order, live or from files. A call without a result may or may not have taken
// effect. Only the evidence given for a message and the recorded faults decide whether it may be lost.
//
// The events are in event.go and the rules in rules.go. The Checker routes each event to parts that own one family of
// rules each:
//
//	placement    which message is at which offset
//	retention    which messages must be in the queue, and which must not return
//	reports      data-loss events, compared with the losses and the faults
//	deliveries   attempts and settlements
//	ordering     the order of each producer's messages
//	accounting   the queue's own counters, and purges
//	operations   linearizability of small histories
//	admission    limits and error codes of a single node
//	registry     versions, generations and specs of queue resources
//	routing      the queues that an exchange's message reaches, and its retries
//	replicas     disk dumps, compared with each other and with evidence
//	liveness     recovery after the last fault
//
// A Recorder is safe for concurrent use; a Checker is not. `go run ./fuzz/history DIR` checks a stored history.
package checker
