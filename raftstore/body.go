package raftstore

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"weida/fsync"
	"weida/raftstore/internal/transfer"
	"weida/segment"
	"weida/wal"
)

// bodyWriter writes a large body into its own file.
type bodyWriter struct {
	group *groupEnv
	file  *wal.BodyFile
	// refusal returns why the group takes no messages, or nil. It also ends a body that is partly written.
	refusal func() error
	push    *transfer.Push // streams the body to the other members; nil for none
	state   atomic.Uint32
}

// The states of a bodyWriter. A refused proposal sets its bodies back to bodyFinished, so that they can be proposed
// again or aborted. The bodies of a written proposal stay bodyProposed.
const (
	bodyOpen uint32 = iota
	bodyFinished
	bodyProposed
	bodyGone
)

func mustBeLarge(n int64) {
	if n <= segment.InlineMax {
		panic(fmt.Sprintf("bug: raftstore: NewBody of %d bytes, which fit inline", n))
	}
}

// newBodyWriter creates the file of a large body on the caller's goroutine. It waits for a shortage to pass.
func (e *groupEnv) newBodyWriter(refs *refs, n int64, refusal func() error) (*bodyWriter, error) {
	if err := refusal(); err != nil {
		return nil, err
	}
	ref := refs.allocate()
	f, err := retryShortage(e.host, func() (*wal.BodyFile, error) { return e.log.NewBody(ref, n) })
	if err != nil {
		return nil, groupError(e.id, fmt.Errorf("body %v: %w", ref, e.bodyError(err)))
	}
	f.Account(e.host.disk.spend)
	return &bodyWriter{group: e, file: f, refusal: refusal}, nil
}

// bodyError is storeError for the file of a body. A read-only file system also fails the node, as in groupState.halt.
func (e *groupEnv) bodyError(err error) error {
	if errors.Is(err, fsync.ErrReadOnlyFS) {
		e.host.o.Store.Flusher().Fail(err)
	}
	return storeError(err)
}

func (w *bodyWriter) Ref() BodyRef { return w.file.Ref() }

func (w *bodyWriter) Write(p []byte) (int, error) {
	if w.state.Load() != bodyOpen {
		return 0, fmt.Errorf("raftstore: body %v: write after its end: %w", w.Ref(), ErrBody)
	}
	if err := w.refusal(); err != nil {
		w.Abort() // frees the space without waiting for the caller
		return 0, err
	}
	n, err := w.file.Write(p)
	if err != nil {
		w.push.Abort()
		return n, w.group.bodyError(err)
	}
	w.push.Write(p)
	return n, nil
}

func (w *bodyWriter) Finish(d Digest) error {
	if w.state.Load() != bodyOpen {
		return fmt.Errorf("raftstore: body %v: finished twice: %w", w.Ref(), ErrBody)
	}
	if err := w.file.Finish(d); err != nil {
		w.state.Store(bodyGone) // the file was removed
		w.push.Abort()
		return w.group.bodyError(err)
	}
	w.push.Finish(d)
	w.state.Store(bodyFinished)
	return nil
}

// Abort removes the file. It does nothing to a proposed body, so that it can be deferred.
func (w *bodyWriter) Abort() {
	if w.state.CompareAndSwap(bodyOpen, bodyGone) || w.state.CompareAndSwap(bodyFinished, bodyGone) {
		w.push.Abort()
		if err := w.file.Abort(); err != nil {
			w.group.report(Event{Kind: JobFailed, Err: err})
		}
	}
}

// claimBodies marks all large bodies of a proposal as proposed, or none.
func claimBodies(items []Item) error {
	for i := range items {
		if w, ok := items[i].Large.(*bodyWriter); ok && !w.state.CompareAndSwap(bodyFinished, bodyProposed) {
			freeBodies(items[:i])
			return ErrBody
		}
	}
	return nil
}

// freeBodies returns the large bodies of a refused proposal to their writers.
func freeBodies(items []Item) {
	for i := range items {
		if w, ok := items[i].Large.(*bodyWriter); ok {
			w.state.CompareAndSwap(bodyProposed, bodyFinished)
		}
	}
}

// OpenBody implements Group.
func (g *groupBase) OpenBody(c segment.Commit) (BodyReader, error) {
	r, err := g.log.OpenBody(c)
	if err != nil {
		return nil, groupError(g.id, fmt.Errorf("body %v: %w", c.Ref, g.readError(c, err)))
	}
	if c.Large {
		return watchedBody{r, g}, nil
	}
	return r, nil
}

// EachBodyFrom implements Group.
func (g *groupBase) EachBodyFrom(first BodyRef, fn func(ref BodyRef, payload []byte) bool) {
	g.log.EachBodyFrom(first, fn)
}

// readError reports the damage that a failed read of a body reveals, and returns the error for the reader.
func (g *groupBase) readError(c segment.Commit, err error) error {
	d, ok := damageOf(c, err)
	if !ok {
		return err
	}
	g.repairs.reportDamage(d)
	g.published.mu.Lock()
	defer g.published.mu.Unlock()
	return &DamagedError{
		Group: g.id, Ref: c.Ref, Alone: g.published.replication == nil, Overdue: g.published.status.Damage.Overdue, Err: err,
	}
}

// watchedBody reads a large body, and reports the damage that it meets.
type watchedBody struct {
	*wal.BodyReader
	group *groupBase
}

// Read implements io.Reader.
func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.BodyReader.Read(p)
	return n, b.group.readError(b.Commit(), err)
}

// WriteTo implements io.WriterTo.
func (b watchedBody) WriteTo(w io.Writer) (int64, error) {
	n, err := b.BodyReader.WriteTo(w)
	return n, b.group.readError(b.Commit(), err)
}
