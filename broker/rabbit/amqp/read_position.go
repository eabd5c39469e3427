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
	first   func(context.Context) (uint64, error) // returns the lowest offset of the history
	changed chan struct{}                         // capacity 1
	stored  chan position                         // has the last stored position, except during a store

	mu sync.Mutex
	// guarded by mu
	open   *list.List // of the places before the open and the requeued deliveries, in order
	lost   uint64     // the requeued messages whose loss no delivery has reported yet, with those that they have reported
	cut    cutRequeues
	passed place       // after the last message
	next   uint64      // the offset after the last message or gap
	most   wire.Cursor // the position stays at or before it
	jumps  int
}

// place is a cursor after a message, with the gaps that the reader has passed since the delivery before it. A filter
// can keep them unreported for long. If the position waited before them, each later cut would count as missed too.
type place struct {
	cursor     wire.Cursor
	missed     uint64      // the messages in those gaps
	beforeGaps wire.Cursor // set if missed is not 0
}

// cutRequeues keeps the position before requeued messages that are cut, so that the name's next reader is told of them.
// That lasts only while it makes no settled message return.
type cutRequeues struct {
	before wire.Cursor // the position at which they were found to be cut
	first  uint64      // the lowest offset of the history then; 0 if there are no such messages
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

func newNamedPosition(start wire.Cursor, save func(context.Context, wire.Cursor) error,
	first func(context.Context) (uint64, error),
) *namedPosition {
	p := &namedPosition{save: save, first: first, changed: make(chan struct{}, 1), stored: make(chan position, 1)}
	p.stored <- position{cursor: start}
	p.beginLocked(start)
	return p
}

func (p *namedPosition) beginLocked(at wire.Cursor) {
	p.open = list.New()
	p.passed = place{cursor: at}
	p.next = at.Offset
	p.cut, p.most = cutRequeues{}, wire.Cursor{Offset: math.MaxUint64}
}

// reachLocked notes that the source has gone on from one offset to another. It jumps if another reader has had the
// name, which has then got the earlier deliveries too.
func (p *namedPosition) reachLocked(from, next uint64) {
	if from != p.next {
		p.beginLocked(wire.Cursor{UID: p.passed.cursor.UID, Offset: from})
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
	wait.Notify(p.changed)
}

// deliver notes the delivery of the message before a cursor, and returns the argument of settle.
func (p *namedPosition) deliver(after wire.Cursor, missed uint64) (sent *sentRecord) {
	p.update(func() {
		p.reachLocked(after.Offset-1, after.Offset)
		sent = &sentRecord{after, missed + p.lost, p.open.PushBack(p.passed), p.jumps}
		p.passed = place{cursor: after}
		p.lost = 0
	})
	return sent
}

// skip notes that the reader leaves out the message before a cursor.
func (p *namedPosition) skip(after wire.Cursor) {
	p.update(func() {
		p.reachLocked(after.Offset-1, after.Offset)
		if p.passed.missed == 0 {
			p.passed.beforeGaps = p.passed.cursor
		}
		p.passed.missed += after.Offset - 1 - p.passed.cursor.Offset
		p.passed.cursor = after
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

// lose notes that a requeued message has left a history that now begins at first. The next delivery reports that.
func (p *namedPosition) lose(sent *sentRecord, first uint64) {
	p.update(func() {
		p.lost += 1 + sent.missed
		if sent.jumps == p.jumps {
			p.cut = cutRequeues{p.cursorLocked(), first}
			p.open.Remove(sent.place)
		}
	})
}

// redeliver lets a requeued message report those that are lost.
func (p *namedPosition) redeliver(sent *sentRecord) {
	p.update(func() {
		sent.missed += p.lost
		p.lost = 0
	})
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
	return position{p.cursorLocked(), p.jumps}
}

func (p *namedPosition) placeLocked() place {
	if oldest := p.open.Front(); oldest != nil {
		return oldest.Value.(place)
	}
	return p.passed
}

func (p *namedPosition) cursorLocked() wire.Cursor {
	at := p.placeLocked().cursor
	if p.cut.first > 0 && at.Offset <= p.cut.first {
		at = p.cut.before
	}
	return lowerCursor(p.most, at)
}

// handOverGaps moves the position of a reader that ends back by the messages in its unreported gaps. The name's next
// reader then meets a gap of that size. No settled delivery returns, because there was none after those gaps.
func (p *namedPosition) handOverGaps(ctx context.Context) {
	p.mu.Lock()
	at := p.placeLocked()
	p.mu.Unlock()
	if at.missed == 0 {
		return
	}
	back := at.beforeGaps
	first, err := p.first(ctx)
	if kept := min(first, at.cursor.Offset); err == nil && kept > back.Offset+at.missed {
		back = wire.Cursor{UID: back.UID, Offset: kept - at.missed}
	}
	p.update(func() { p.most = lowerCursor(p.most, back) })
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
			if wait.For(running, p.changed) {
				if err := p.store(ctx); err != nil && !isFinal(err) {
					wait.Notify(p.changed)
				}
				wait.Sleep(running, storeInterval)
			}
		}
		p.handOverGaps(ctx)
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
