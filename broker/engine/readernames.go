package engine

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"weida/broker/queue"
	"weida/broker/wire"
)

// ReaderGrace is how long a new leader keeps a name for the reader that has had it last.
const ReaderGrace = 3 * time.Second

// readerNames lets one stream at a time have a name. Only the leader knows that. The log has the token of the name's
// last reader, and refuses the positions of any other.
type readerNames struct {
	graceEnd time.Time

	mu sync.Mutex
	// held is guarded by mu. A name that is released during the grace stays as a key, with nil.
	held map[string]*nameHold
}

type nameHold struct {
	token    uint64
	displace func()
	released chan struct{}
}

// take gives a name to h, or returns its holder. Both results are zero while the name is reserved.
func (n *readerNames) take(name string, h *nameHold, reserved bool) (taken bool, holder *nameHold) {
	n.mu.Lock()
	defer n.mu.Unlock()
	holder, used := n.held[name]
	if holder != nil || reserved && !used {
		return false, holder
	}
	if n.held == nil {
		n.held = make(map[string]*nameHold)
	}
	n.held[name] = h
	return true, nil
}

func (n *readerNames) release(name string, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.held[name].released)
	if n.held[name] = nil; !now.Before(n.graceEnd) {
		delete(n.held, name)
	}
}

func (n *readerNames) isHeld(name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.held[name] != nil && n.held[name].token != 0
}

// HoldName waits until no other reader has a name, and takes it. It returns nil if ctx ends first. It calls waits
// before each wait for another reader. displace is called if a later stream has the same token, unless that is 0.
func (q *Queue) HoldName(ctx context.Context, t *LeaderTerm, name string, token uint64, waits, displace func()) (
	release func(),
) {
	names, h := &t.readerNames, &nameHold{token, displace, make(chan struct{})}
	for ctx.Err() == nil {
		var last queue.NamedReader
		q.Read(func(s *queue.State) { last, _ = s.Reader(name) })
		grace := names.graceEnd.Sub(q.o.Clock.Now())
		taken, holder := names.take(name, h, grace > 0 && last.Holder != 0 && last.Holder != token)
		switch {
		case taken:
			return func() { names.release(name, q.o.Clock.Now()) }
		case holder == nil:
			holder = &nameHold{released: make(chan struct{})}
			q.o.Clock.AfterFunc(grace, func() { close(holder.released) })
		case holder.token == 0:
		case holder.token == token:
			holder.displace()
		default:
			waits()
		}
		select {
		case <-holder.released:
		case <-ctx.Done():
		}
	}
	return nil
}

// Readers describes the named readers, in order of name.
func (q *Queue) Readers() (list []wire.ReaderInfo) {
	t := q.Leadership().Local
	for _, r := range read(q, (*queue.State).Readers) {
		held := t != nil && t.readerNames.isHeld(r.Name)
		list = append(list, wire.ReaderInfo{Name: r.Name, Cursor: q.cursorOf(r.Position), Held: held})
	}
	return list
}

// ReaderCommand returns the command for a change, or refuses its name or its cursor. condition is the reader's token,
// or with queue.ReaderReplace the previous offset.
func (q *Queue) ReaderCommand(action queue.ReaderAction, name string, at wire.Cursor, condition uint64) (
	queue.Command, *wire.Error,
) {
	if strings.Trim(name, ".") == "" || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return queue.Command{}, &wire.Error{
			Code: wire.OutOfRange, Detail: "A reader's name is UTF-8 without control characters, and has more than dots",
		}
	}
	change := &queue.ReaderChange{Action: action}
	change.Name, change.Position = name, queue.Position{Offset: at.Offset, Epoch: at.Epoch}
	// A reader's own cursor is stored as it is, so that the reader learns if it was replaced.
	byHand := at.Epoch == 0 || action == queue.ReaderReset && condition == 0
	if end := read(q, (*queue.State).Next); byHand && at.Offset > end {
		return queue.Command{}, beyondEnd(at.Offset, end)
	}
	if at.Epoch == 0 {
		change.Epoch = q.cursorAt(at.Offset).Epoch
	}
	if action == queue.ReaderReplace {
		change.Previous = condition
	} else {
		change.Holder = condition
	}
	return queue.Command{Kind: queue.ChangeReader, Reader: change}, nil
}

// ReaderRefusal returns the error for the effect of a ReaderCommand, or nil.
func ReaderRefusal(e queue.Effect) *wire.Error {
	switch {
	case e.Kind != queue.Refused:
		return nil
	case e.Reason == queue.Full:
		return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
			"The queue has the limit of %d named readers; delete one that is unused", queue.ReadersMax)}
	}
	return &wire.Error{Code: wire.ReaderConflict, Detail: "Somebody else has changed or deleted it"}
}
