package cluster

import (
	"context"
	"time"

	"weida/broker/queue/mover"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// moveOpenWait is how long a mover with other targets waits for a producer on one whose last attempt has not failed.
const moveOpenWait = 500 * time.Millisecond

// moveDials opens the producers of one mover in the background, so that a target that does not answer delays no other.
// Only the mover's goroutine calls its methods.
type moveDials struct {
	open  func(context.Context, mover.Target) (*moveStream, *wire.Error)
	byUID map[uint64]*moveDial
}

// moveDial is one attempt to open a producer.
type moveDial struct {
	target mover.Target
	cancel context.CancelFunc
	done   chan struct{} // closed when stream or err is set
	stream *moveStream
	err    *wire.Error
	slow   bool // it has taken longer than moveOpenWait
}

// try returns the producer of an earlier attempt, or starts one. If that is not done yet, it returns an error.
func (d *moveDials) try(ctx context.Context, t mover.Target) (*moveStream, *wire.Error) {
	dial := d.byUID[t.UID]
	if dial == nil || dial.target != t {
		d.discard(t.UID)
		dial = d.start(ctx, t)
		select {
		case <-dial.done:
		case <-time.After(moveOpenWait):
		case <-ctx.Done():
		}
	}
	if !wait.Closed(dial.done) {
		return nil, silentTarget()
	}
	dial.cancel()
	if delete(d.byUID, t.UID); dial.err != nil && dial.slow {
		d.start(ctx, t) // the next call does not wait either
	}
	return dial.stream, dial.err
}

func (d *moveDials) start(ctx context.Context, t mover.Target) *moveDial {
	dial, began := &moveDial{target: t, done: make(chan struct{})}, time.Now()
	ctx, dial.cancel = context.WithCancel(context.WithoutCancel(ctx)) // it outlasts one attempt of a redrive
	d.byUID[t.UID] = dial
	go func() {
		defer close(dial.done)
		dial.stream, dial.err = d.open(ctx, t)
		dial.slow = time.Since(began) > moveOpenWait
	}()
	return dial
}

// discard ends the attempt for a target, if there is one.
func (d *moveDials) discard(uid uint64) {
	dial := d.byUID[uid]
	if dial == nil {
		return
	}
	delete(d.byUID, uid)
	dial.cancel()
	if <-dial.done; dial.stream != nil {
		dial.stream.Close()
	}
}

func (d *moveDials) close() {
	for uid := range d.byUID {
		d.discard(uid)
	}
}

func silentTarget() *wire.Error {
	return &wire.Error{Code: wire.NoQuorum, Detail: "It does not answer"}
}
