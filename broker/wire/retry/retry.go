// Package retry has the table of the errors that can pass without a change to the request. It gives each of them a
// cause. A caller names the causes that it waits out:
//
//	retry.Is(err, retry.LeaderMoved|retry.NodeStops)
//
// Callers differ for three reasons:
//
//   - Only a caller that can reach another node waits out NodeStops and ForwardBroken.
//   - A node answers with Unserved after it has waited for a leader. Only a caller without a user who waits for its
//     answer goes on after that.
//   - After Deposed, ForwardBroken and ConnectionLost, the request may have been done. A caller repeats it only if a
//     second one is harmless, or if the answer says that the first was refused.
package retry

import (
	"errors"

	"weida/broker/wire"
)

// Cause is a set of reasons for which a request has failed for now.
type Cause uint8

// The causes.
const (
	Redirected     Cause = 1 << iota // another node leads the queue
	Deposed                          // the node lost its leadership during the request
	ForwardBroken                    // the node that forwards the request has lost the leader
	NodeStops                        // the node is stopping
	ConnectionLost                   // the connection ended before the answer
	NoLeader                         // too few replicas reach each other
	NotOpen                          // the queue is being created or opened
	Busy                             // the node has too much work, or the replicas have no space

	// LeaderMoved says that another replica serves the queue, or soon will.
	LeaderMoved = Redirected | Deposed
	// Unserved says that the node has waited for the queue's leader in vain.
	Unserved = NoLeader | NotOpen
)

var causes = map[wire.Code]Cause{
	wire.LedElsewhere:   Redirected,
	wire.LeaderChanged:  Deposed,
	wire.ForwardBroken:  ForwardBroken,
	wire.Stopping:       NodeStops,
	wire.ConnectionLost: ConnectionLost,
	wire.NoQuorum:       NoLeader,
	wire.NotReady:       NotOpen,
	wire.Overloaded:     Busy,
	wire.Uncommitted:    Busy,
}

// Has reports whether a code has one of the causes.
func Has(code wire.Code, among Cause) bool { return causes[code]&among != 0 }

// Is reports whether err is, or wraps, a *wire.Error with one of the causes. It may be a nil *wire.Error.
func Is(err error, among Cause) bool {
	e, _ := errors.AsType[*wire.Error](err)
	return e != nil && Has(e.Code, among)
}
