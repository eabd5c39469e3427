package client

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"weida/broker/wire"
)

// readerInbox holds what a reader has received and its application has not taken. It bounds that by granting the node
// only the rest of its window, so a slow reader holds up no other stream of its connection.
type readerInbox struct {
	window uint64
	grant  chan struct{} // signals that limit must be sent

	mu      sync.Mutex
	changed sync.Cond
	// guarded by mu
	items    []readerItem
	held     uint64 // the sizes of items
	received uint64 // the sizes of the current stream's records
	limit    uint64 // for the current stream
	start    *wire.Reading
	err      error // follows the items
}

// readerItem has one of its first four fields, or none.
type readerItem struct {
	record *Record
	piece  []byte // continues the body of the last record
	gap    *wire.Gap
	moved  *wire.Cursor // a named reader goes on here
	size   uint64
}

func newReaderInbox(window uint64) *readerInbox {
	in := &readerInbox{window: window, limit: window, grant: make(chan struct{}, 1)}
	in.changed.L = &in.mu
	return in
}

// update makes a change under the lock, and wakes the application.
func (in *readerInbox) update(change func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	change()
	in.changed.Broadcast()
}

// add appends items. repeated is the size of the frames that gave no item.
func (in *readerInbox) add(items []readerItem, repeated uint64) {
	in.update(func() {
		if in.err != nil {
			return
		}
		in.items = append(in.items, items...)
		in.received += repeated
		for i := range items {
			in.held += items[i].size
			in.received += items[i].size
		}
		in.grantLocked()
	})
}

func (in *readerInbox) end(err error) { in.update(func() { in.err = cmp.Or(in.err, err) }) }

func (in *readerInbox) close() { in.update(func() { in.items, in.err = nil, ErrClosed }) }

// restart returns the first limit of a new stream.
func (in *readerInbox) restart() uint64 {
	in.update(func() { in.received, in.limit = 0, in.window-min(in.held, in.window) })
	return in.granted()
}

func (in *readerInbox) granted() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.limit
}

func (in *readerInbox) grantLocked() {
	if in.held >= in.window {
		return
	}
	if limit := in.received + in.window - in.held; limit > in.limit+in.window/4 {
		in.limit = limit
		in.sendLimit()
	}
}

func (in *readerInbox) sendLimit() {
	select {
	case in.grant <- struct{}{}:
	default:
	}
}

// take waits for the next item. With onlyPiece, it leaves any other item and returns ErrRecordBroken.
func (in *readerInbox) take(ctx context.Context, onlyPiece bool) (item readerItem, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if err := waitFor(ctx, &in.changed, &in.err, func() bool { return len(in.items) > 0 }); err != nil {
		return item, err
	}
	if onlyPiece && in.items[0].piece == nil {
		return item, ErrRecordBroken
	}
	item, in.items[0] = in.items[0], readerItem{}
	in.items = in.items[1:]
	in.held -= item.size
	in.grantLocked()
	return item, nil
}

func (in *readerInbox) ready() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	isResult := func(i readerItem) bool { return i.record != nil || i.gap != nil }
	return in.err != nil || slices.ContainsFunc(in.items, isResult)
}

// setStart keeps the first READING that does not wait.
func (in *readerInbox) setStart(f wire.Reading) {
	in.update(func() {
		if in.start == nil || in.start.Waits {
			in.start = &f
		}
	})
}

func (in *readerInbox) awaitStart(ctx context.Context) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return waitFor(ctx, &in.changed, &in.err, func() bool { return in.start != nil })
}

func (in *readerInbox) started() wire.Reading {
	in.mu.Lock()
	defer in.mu.Unlock()
	return *in.start
}
