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
	"weida/internal/host/wait"
)

// ReaderGrace is how long a new leader keeps a name for the reader that has had it last.
const ReaderGrace = 3 * time.Second

// readerNames lets one stream or lease at a time have a name. Only the leader knows that. The log has the token of the
// name's last reader, and refuses the positions of any other.
type readerNames struct {
	graceEnd time.Time

	mu sync.Mutex
	// held is guarded by mu. A name that is released during the grace stays as a key, with nil.
	held map[string]*nameHold
	// closed is guarded by mu. It has the token of the last reader of a name that an operator has closed.
	closed map[string]uint64
}

// ReaderClient says whose a reader is.
type ReaderClient struct {
	Identity [32]byte
	From     string // its address, or ""
}

// NameHolder is a reader that asks for a name.
type NameHolder struct {
	Token  uint64 // 0 for a request that only changes the position
	Client ReaderClient
	// End ends the reader's stream, because an operator has closed it or a later stream has the same token.
	End func(closed bool)
}

// nameHold is the use of a name by one stream, lease or request.
type nameHold struct {
	NameHolder
	released chan struct{}
	turn     chan struct{} // capacity 1; full while the hold is being renewed or ended
	// These belong to a lease, and to whoever has the turn.
	expires   time.Time
	stopTimer func() bool
}

func newNameHold(holder NameHolder) *nameHold {
	return &nameHold{NameHolder: holder, released: make(chan struct{}), turn: make(chan struct{}, 1)}
}

// beginTurn returns false if the name is released or ctx ends first. Otherwise the caller calls endTurn.
func (h *nameHold) beginTurn(ctx context.Context) bool {
	if !wait.Acquire(ctx, h.turn) {
		return false
	}
	if wait.Closed(h.released) {
		h.endTurn()
		return false
	}
	return true
}

func (h *nameHold) endTurn() { <-h.turn }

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

// release frees a name, unless h has lost it already.
func (n *readerNames) release(name string, h *nameHold, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.held[name] != h {
		return
	}
	close(h.released)
	n.held[name] = nil
	if !now.Before(n.graceEnd) {
		delete(n.held, name)
	}
}

// replace passes a name from one hold to another, and reports whether the first has still had it.
func (n *readerNames) replace(name string, from, to *nameHold) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.held[name] != from {
		return false
	}
	close(from.released)
	n.held[name] = to
	return true
}

// holder returns the stream or the lease that has a name, or nil.
func (n *readerNames) holder(name string) *nameHold {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.held[name]; h != nil && h.Token != 0 {
		return h
	}
	return nil
}

func (n *readerNames) markClosed(name string, token uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed == nil || len(n.closed) >= queue.ReadersMax {
		n.closed = make(map[string]uint64)
	}
	n.closed[name] = token
}

func (n *readerNames) isClosed(name string, token uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return token != 0 && n.closed[name] == token
}

// lastHolder returns the token that the log has for a name, or 0.
func (q *Queue) lastHolder(name string) uint64 {
	return read(q, func(s *queue.State) uint64 {
		last, _ := s.Reader(name)
		return last.Holder
	})
}

// reservedFor returns how much longer a new leader keeps a name from the reader with a token.
func (q *Queue) reservedFor(t *LeaderTerm, name string, token uint64) time.Duration {
	last, left := q.lastHolder(name), t.readerNames.graceEnd.Sub(q.o.Clock.Now())
	switch {
	case last != 0 && last == token:
		return 0
	case isLease(last), token != 0 && q.mayHaveLostLeases(t): // an earlier leader may have renewed one just now
		return left - ReaderGrace + ReaderLeaseTime
	case last == 0:
		return 0
	}
	return left
}

// mayHaveLostLeases reports whether a term follows a data loss, which may have taken leases from the log. The first
// leader after a loss often transfers its leadership at once, so a recent loss counts in a later term too.
func (q *Queue) mayHaveLostLeases(t *LeaderTerm) bool {
	_, latest := q.Losses()
	followsLoss := len(latest) > 0 && latest[len(latest)-1].Term == uint64(t.term)
	lostAt := q.history.lostAt.Load()
	recent := lostAt != nil && q.o.Clock.Now().Sub(*lostAt) < ReaderLeaseTime
	return followsLoss || recent
}

// HoldName is HoldNameFor for a reader whose client is not known. displace is called in place of NameHolder.End.
func (q *Queue) HoldName(ctx context.Context, t *LeaderTerm, name string, token uint64, waits, displace func()) (
	release func(),
) {
	return q.HoldNameFor(ctx, t, name, NameHolder{Token: token, End: func(bool) { displace() }}, waits)
}

// HoldNameFor waits until no other reader has a name, and takes it. It returns nil if ctx ends first, or if an operator
// has closed the reader. It calls waits before each wait for another reader.
func (q *Queue) HoldNameFor(ctx context.Context, t *LeaderTerm, name string, who NameHolder, waits func()) (
	release func(),
) {
	names, h := &t.readerNames, newNameHold(who)
	if names.isClosed(name, who.Token) {
		who.End(true)
		return nil
	}
	for ctx.Err() == nil {
		grace := q.reservedFor(t, name, who.Token)
		taken, holder := names.take(name, h, grace > 0)
		switch {
		case taken:
			return func() { names.release(name, h, q.o.Clock.Now()) }
		case holder == nil:
			if grace > ReaderGrace {
				waits()
			}
			holder = newNameHold(NameHolder{})
			q.o.Clock.AfterFunc(min(grace, ReaderGrace), func() { close(holder.released) })
		case holder.Token == 0:
		case holder.Token == who.Token:
			holder.End(false)
		default:
			waits()
		}
		wait.For(ctx, holder.released)
	}
	return nil
}

// CloseReader ends the stream or the lease that has a name, and refuses its later positions. It returns whose that was.
// A dry run changes nothing.
func (q *Queue) CloseReader(ctx context.Context, t *LeaderTerm, name string, dry bool) (ReaderClient, *wire.Error) {
	h := t.readerNames.holder(name)
	begun := h != nil && h.beginTurn(ctx)
	if !begun {
		return ReaderClient{}, &wire.Error{Code: wire.NoSuchResource, Detail: fmt.Sprintf(
			"No connected reader has the name %.64q; `weida get readers` lists them", name)}
	}
	defer h.endTurn()
	if dry {
		return h.Client, nil
	}
	t.readerNames.markClosed(name, h.Token)
	if isLease(h.Token) { // its reader may handle messages until the lease ends, so no other may begin before
		return h.Client, q.replaceHolder(ctx, t, name, closedLease)
	}
	defer h.End(true)
	return h.Client, q.endHold(ctx, t, name, h)
}

// endHold takes a name from h, whose turn the caller has. The log forgets h's token before any reader gets the name.
func (q *Queue) endHold(ctx context.Context, t *LeaderTerm, name string, h *nameHold) *wire.Error {
	own := newNameHold(NameHolder{})
	if !t.readerNames.replace(name, h, own) {
		return nil
	}
	defer func() { t.readerNames.release(name, own, q.o.Clock.Now()) }()
	return q.replaceHolder(ctx, t, name, 0)
}

// replaceHolder replaces the token of a name's last reader in the log, if that has one.
func (q *Queue) replaceHolder(ctx context.Context, t *LeaderTerm, name string, token uint64) *wire.Error {
	if q.lastHolder(name) == 0 {
		return nil
	}
	change := &queue.ReaderChange{Action: queue.ReaderClaim, NamedReader: queue.NamedReader{Name: name, Holder: token}}
	_, refused := q.askInTerm(ctx, t, queue.Command{Kind: queue.ChangeReader, Reader: change})
	return refused
}

// askInTerm is Ask, unless the term has ended. The next term has other holders.
func (q *Queue) askInTerm(ctx context.Context, t *LeaderTerm, c queue.Command) (queue.Effect, *wire.Error) {
	if t.Context().Err() != nil {
		return queue.Effect{}, &wire.Error{Code: wire.LeaderChanged}
	}
	e, refused := q.Ask(ctx, c)
	if refused != nil && ctx.Err() != nil {
		refused = &wire.Error{Code: wire.Uncommitted, Detail: "The queue did not commit in time"}
	}
	return e, refused
}

// Readers describes the named readers, in order of name.
func (q *Queue) Readers() (list []wire.ReaderInfo) {
	t := q.Leadership().Local
	for _, r := range read(q, (*queue.State).Readers) {
		held := t != nil && t.readerNames.holder(r.Name) != nil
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
