// Package declare compares, creates, binds and deletes queues and exchanges in RabbitMQ's terms. It needs no
// connection. It compares a request with the node's registry, and calls the admin API only if something has to change.
package declare

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/endpoint"
)

const (
	// Timeout limits one request, with all its waits.
	Timeout = 30 * time.Second
	// briefCatchUp is how long a request waits for the control leader before it trusts the node's registry.
	briefCatchUp = 2 * time.Second
	// catchUpPause is how long no request waits for it after that has failed.
	catchUpPause = 5 * time.Second
)

// Options connect a Declarer to its node.
type Options struct {
	// Admin serves the admin API.
	Admin http.Handler
	// MayChange lets requests create, bind and delete. Otherwise they only check.
	MayChange bool
	// NodeKey is the key under which the node makes its own changes.
	NodeKey endpoint.Fingerprint
	// Access has the clients' current rights.
	Access *access.Table
	// Read calls its argument with the node's registry, which that must not change or keep.
	Read func(func(*control.State))
	// Await waits until the registry meets a condition. It returns false if the context ends first.
	Await func(context.Context, func(*control.State) bool) bool
	// CatchUp waits until the registry has all that the control leader has, and reports whether it does.
	CatchUp func(context.Context) bool
	// Count asks a queue's leader for its counts. With a use, the code wire.QueueClosing says
	// that its lifetime is over. If no leader answers, the error comes with the counts of this node's replica.
	Count func(ctx context.Context, q *control.Queue, use Use) (Counts, error)
	// EndIf ends a queue that has no message, or no consumer, in one entry of its log. It reports whether the queue has
	// ended. Such a queue takes no message and no consumer any more.
	EndIf func(ctx context.Context, uid uint64, ifEmpty, ifUnused bool) (bool, error)
	// TemporaryQueues and TemporaryQueuesPerSecond limit each client on this node. 0 is the default.
	TemporaryQueues, TemporaryQueuesPerSecond int
	// DeliveryCount and Priorities are the settings amqp.deliveryCount and amqp.priorities.
	DeliveryCount, Priorities string
	// AutoDelete is the setting amqp.autoDelete.
	AutoDelete string
	// DeleteAbandoned deletes the queue with a uid if it has DeleteOnCancel, no consumer and no unsettled message.
	DeleteAbandoned func(ctx context.Context, uid uint64)
	Log             *slog.Logger
}

// Counts is what a declare or a deletion needs to know of a queue.
type Counts struct {
	Ready     uint64 `json:"ready"`
	Present   uint64 `json:"present"` // also those that are delayed, dead or being delivered
	Consumers uint64 `json:"consumers"`
	Kept      uint64 `json:"kept,omitzero"` // the messages of its history
	Readers   uint64 `json:"readers,omitzero"`
	// ReadersMayReturn says that the leader is new, so that Readers may be too low.
	ReadersMayReturn bool `json:"readersMayReturn,omitzero"`
	// Origins are those of a restored history, the latest first.
	Origins []Origin `json:"origins,omitzero"`
	Next    uint64   `json:"next,omitzero"` // the offset of the next message
}

// Origin is an earlier queue that has the same messages as a restored history below the offset End.
type Origin struct {
	UID uint64 `json:"uid"`
	End uint64 `json:"end"`
}

// Declarer is what all requests on a node share. It is safe for concurrent use.
type Declarer struct {
	Options
	adminCalls    chan struct{} // a semaphore
	commandLines  *rate.Limiter // see refuseWithCommand
	catchUpFailed atomic.Pointer[time.Time]
	temporary     temporaryQueues
	unrecorded    unrecorded
	holds         holds
}

// New returns a Declarer. The caller must run its method RecordLater.
func New(o Options) *Declarer {
	d := &Declarer{Options: o, adminCalls: make(chan struct{}, adminCallsMax)}
	d.commandLines = rate.NewLimiter(commandLinesPerSecond, commandLinesBurst)
	d.temporary.most = cmp.Or(o.TemporaryQueues, TemporaryQueuesDefault)
	d.temporary.perSecond = cmp.Or(o.TemporaryQueuesPerSecond, TemporaryQueuesPerSecondDefault)
	return d
}

// Scope serves the requests of one caller in one virtual host, one at a time. It takes names without the prefix. Its
// errors are *Error.
type Scope struct {
	*Declarer
	Caller func() access.Caller
	From   string // the caller's origin, for the audit log
	Prefix string // of the virtual host
	// Owner gets the caller's exclusive queues. It is zero for a caller without a connection.
	Owner control.Exclusive
	// TakeOver, if set, answers the declare of another owner's queue. It returns ErrOvertaken if the queue is deleted.
	TakeOver func(context.Context, *control.Queue) error
	// FreePlace, if set, is called when a quota of a full name has no room. It reports whether that may have changed.
	// It may add to the nodes whose exclusive queues do not count.
	FreePlace func(ctx context.Context, name string, absent *[]string) bool
	// Changes, if set, is called before each request of the caller to the admin API.
	Changes func()
	// Uses, if set, is told the full name of each queue that the caller is about to create or renew.
	Uses func(queue string, spec *control.QueueSpec)

	clock        *ClientClock // nil before the first hold
	hasExclusive bool         // it has created an exclusive queue
	// unboundExchanges are the auto-delete exchanges that it has declared and not bound yet.
	unboundExchanges map[string]control.ExchangeSpec
}

// TryCatchUp brings the registry up to date. Without a control leader, the caller soon goes on with this node's copy.
func (d *Declarer) TryCatchUp(ctx context.Context) {
	if !d.lacksControlLeader() {
		brief, cancel := context.WithTimeout(ctx, briefCatchUp)
		defer cancel()
		if !d.CatchUp(brief) && ctx.Err() == nil {
			d.catchUpFailed.Store(new(time.Now()))
		}
	}
}

// lacksControlLeader reports whether the control leader has recently failed to answer.
func (d *Declarer) lacksControlLeader() bool {
	failed := d.catchUpFailed.Load()
	return failed != nil && time.Since(*failed) <= catchUpPause
}

// Exists reports whether find is true of the registry. Only a current registry proves that something is absent, so it
// returns an error if the node cannot catch up.
func (d *Declarer) Exists(ctx context.Context, find func(*control.State) bool) (found bool, _ error) {
	read := func(state *control.State) { found = find(state) }
	if d.Read(read); found {
		return true, nil
	}
	current := d.CatchUp(ctx)
	if d.Read(read); found || current {
		return found, nil
	}
	return false, Unavailable("this node does not know the name, and no leader of the control group confirms that")
}
