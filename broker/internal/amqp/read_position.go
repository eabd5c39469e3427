package amqp

import (
	"container/list"
	"context"
	"math"
	"sync"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// storeInterval is the pause after a named reader has stored its position.
const storeInterval = 200 * time.Millisecond

// namedPosition is where the next reader of a name must begin: before the oldest delivery that is open or requeued.
// Any goroutine may use it. It is nil for a reader without a name, which may call all methods but store.
type namedPosition struct {
	save    func(context.Context, wire.Cursor) error
	changed chan struct{} // capacity 1
	stored  chan position // has the last stored position, except during a store

	mu sync.Mutex
	// guarded by mu
	open   *list.List    // of the cursors before the open and the requeued deliveries, in order
	gone   *list.Element // of open, or nil; the oldest requeued message whose loss no delivery has reported yet
	lost   uint64        // how many such messages there are, with those that they have reported
	passed wire.Cursor   // after the last message, or before a gap that no delivery has reported yet
	next   uint64        // the offset after the last message or gap
	most   wire.Cursor   // the position stays at or before it
	jumps  int
}

// position is a cursor to store. After a jump, the queue may have another one than was stored last.
type position struct {
	cursor wire.Cursor
	jumps  int
}

// sentRecord is a delivery of a named reader. It stays the same when its message is delivered again.
type sentRecord struct {
	after  wire.Cursor
	missed uint64        // its missedHeader
	place  *list.Element // in namedPosition.open, until the next jump
	jumps  int
}

func newNamedPosition(start wire.Cursor, save func(context.Context, wire.Cursor) error) *namedPosition {
	p := &namedPosition{save: save, changed: make(chan struct{}, 1), stored: make(chan position, 1)}
	p.stored <- position{cursor: start}
	p.beginLocked(start)
	return p
}

func (p *namedPosition) beginLocked(at wire.Cursor) {
	p.open, p.gone, p.passed, p.next, p.most = list.New(), nil, at, at.Offset, wire.Cursor{Offset: math.MaxUint64}
}

// reachLocked notes that the source has gone on from one offset to another. It jumps if another reader has had the
// name, which has then got the earlier deliveries too.
func (p *namedPosition) reachLocked(from, next uint64) {
	if from != p.next {
		p.beginLocked(wire.Cursor{UID: p.passed.UID, Offset: from})
		p.jumps++
	}
	p.next = next
}

// update makes a change under the lock.
func (p *namedPosition) update(change func()) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.signal()
}

func (p *namedPosition) signal() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// deliver notes the delivery of the message before a cursor, and returns the argument of settle.
func (p *namedPosition) deliver(after wire.Cursor, missed uint64) (sent *sentRecord) {
	p.update(func() {
		p.reachLocked(after.Offset-1, after.Offset)
		sent = &sentRecord{after, missed + p.lost, p.gone, p.jumps}
		if p.gone == nil {
			sent.place = p.open.PushBack(p.passed)
		}
		p.passed, p.gone, p.lost = after, nil, 0
	})
	return sent
}

// skip notes that the reader leaves out the message before a cursor.
func (p *namedPosition) skip(after wire.Cursor) {
	p.update(func() {
		if p.reachLocked(after.Offset-1, after.Offset); p.passed.Offset == after.Offset-1 {
			p.passed = after
		}
	})
}

// noteGap also moves the position back before messages that were replaced. Otherwise each later reader would fail too.
func (p *namedPosition) noteGap(gap *wire.Gap) {
	p.update(func() {
		if gap.Reason != wire.GapReplaced {
			p.reachLocked(gap.From, gap.End)
			return
		}
		p.reachLocked(gap.End, gap.From)
		p.most = lowerCursor(gap.Next, p.most)
	})
}

// settle ends a delivery for good.
func (p *namedPosition) settle(sent *sentRecord) { p.update(func() { p.open.Remove(sent.place) }) }

// lose notes that a requeued message has left the history. The next delivery reports that, and takes its place.
func (p *namedPosition) lose(sent *sentRecord) {
	p.update(func() {
		if p.lost += 1 + sent.missed; sent.jumps == p.jumps {
			p.mergeLocked(sent)
		}
	})
}

// redeliver lets a requeued message report those that are lost, so that its ack passes them.
func (p *namedPosition) redeliver(sent *sentRecord) {
	p.update(func() {
		if sent.jumps == p.jumps {
			p.mergeLocked(sent)
			sent.place, sent.missed = p.gone, sent.missed+p.lost
			p.gone, p.lost = nil, 0
		}
	})
}

// mergeLocked leaves in gone the older of that place and a delivery's, and removes the other.
func (p *namedPosition) mergeLocked(sent *sentRecord) {
	switch {
	case p.gone == nil:
		p.gone = sent.place
	case p.gone.Value.(wire.Cursor).Offset < sent.place.Value.(wire.Cursor).Offset:
		p.open.Remove(sent.place)
	default:
		p.open.Remove(p.gone)
		p.gone = sent.place
	}
}

func lowerCursor(a, b wire.Cursor) wire.Cursor {
	if b.Offset < a.Offset {
		return b
	}
	return a
}

func (p *namedPosition) current() position {
	p.mu.Lock()
	defer p.mu.Unlock()
	if oldest := p.open.Front(); oldest != nil {
		return position{lowerCursor(p.most, oldest.Value.(wire.Cursor)), p.jumps}
	}
	return position{lowerCursor(p.most, p.passed), p.jumps}
}

// store stores the position if it has changed.
func (p *namedPosition) store(ctx context.Context) (err error) {
	select {
	case stored := <-p.stored:
		if now := p.current(); now != stored {
			if err = p.save(ctx, now.cursor); err == nil {
				stored = now
			}
		}
		p.stored <- stored
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// keepStored stores each change in the background. stop ends that, and waits up to settleTimeout for the last store.
func (p *namedPosition) keepStored() (stop func()) {
	if p == nil {
		return func() {}
	}
	running, finish := context.WithCancel(context.Background())
	ctx, cancel := context.WithCancel(context.Background()) // a store that is given up could overtake the last one
	var storing sync.WaitGroup
	storing.Go(func() {
		for running.Err() == nil {
			select {
			case <-p.changed:
				if err := p.store(ctx); err != nil && !isFinal(err) {
					p.signal()
				}
				wait.Sleep(running, storeInterval)
			case <-running.Done():
			}
		}
		_ = p.store(ctx) // AMQP cannot report a failure; the next reader repeats some messages
	})
	return func() {
		defer cancel()
		defer time.AfterFunc(settleTimeout, cancel).Stop()
		finish()
		storing.Wait()
	}
}

// isFinal reports whether a store has failed because the name or the queue is gone.
func isFinal(err error) bool { return hasEnded(err) || wireCodeOf(err) == wire.ReaderConflict }
