package client

import (
	"cmp"
	"context"
	"io"
	"slices"
	"sync"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// readerInbox holds what a reader has received and its application has not taken. It bounds that by granting the node
// only the rest of its window, so a slow reader holds up no other stream of its connection.
type readerInbox struct {
	window uint64
	grant  chan struct{} // signals that limit must be sent
	lost   chan struct{} // signals that another reader has taken the name

	mu      sync.Mutex
	changed sync.Cond
	// guarded by mu
	items    []readerItem
	held     uint64 // the sizes of items
	received uint64 // the sizes of the current stream's records
	limit    uint64 // for the current stream
	start    *wire.Reading
	active   bool  // the current stream has the reader's name, or needs none
	waits    bool  // the last READING has said that another reader has the name
	complete bool  // the node has sent all messages
	err      error // follows the items
}

// readerItem has one of its first four fields, or none.
type readerItem struct {
	record *Record
	piece  []byte // continues the body of the last record
	gap    *wire.Gap
	moved  *wire.Cursor // a named reader goes on here
	size   uint64
	before wire.Cursor // of a record or a gap: where a stream begins that sends it again
}

func (i readerItem) isResult() bool { return i.record != nil || i.gap != nil }

func newReaderInbox(window uint64) *readerInbox {
	in := &readerInbox{window: window, limit: window, grant: make(chan struct{}, 1), lost: make(chan struct{}, 1)}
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

func (in *readerInbox) close() {
	in.update(func() { in.items, in.complete, in.err = nil, false, ErrClosed })
}

// markComplete makes io.EOF follow the items.
func (in *readerInbox) markComplete() { in.update(func() { in.complete = true }) }

// dropAhead is called when a named reader has lost its stream, and with it the name. It drops the records and gaps that
// the application has not taken, and returns the cursor before them.
func (in *readerInbox) dropAhead() (before wire.Cursor, dropped bool) {
	in.update(func() {
		in.active = false
		i := slices.IndexFunc(in.items, readerItem.isResult)
		if i < 0 {
			return
		}
		before, dropped = in.items[i].before, true
		for _, item := range in.items[i:] {
			in.held -= item.size
		}
		in.items = slices.Delete(in.items, i, len(in.items))
		in.complete = false
	})
	return before, dropped
}

func (in *readerInbox) awaitActive(ctx context.Context) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return waitFor(ctx, &in.changed, &in.err, func() bool { return in.active })
}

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
	wait.Notify(in.grant)
}

// take waits for the next item. With onlyPiece, it leaves any other item and returns ErrRecordBroken.
func (in *readerInbox) take(ctx context.Context, onlyPiece bool) (item readerItem, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if err := waitFor(ctx, &in.changed, &in.err, func() bool { return len(in.items) > 0 || in.complete }); err != nil {
		return item, err
	}
	if len(in.items) == 0 {
		return item, io.EOF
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
	return in.err != nil || in.complete || slices.ContainsFunc(in.items, readerItem.isResult)
}

// setStart keeps the first READING that does not wait.
func (in *readerInbox) setStart(f wire.Reading) {
	in.update(func() {
		if f.Waits && !in.waits && in.start != nil {
			wait.Notify(in.lost)
		}
		in.waits = f.Waits
		in.active = !f.Waits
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
