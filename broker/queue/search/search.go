// Package search finds the messages of a queue that meet an operator's conditions. A search reads a bounded amount for
// each request, from a view of the queue, and all searches of a node share a part of one processor.
package search

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"weida/broker/api/filter"
	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// A request ends after this many messages, after this many bytes, or after this time.
	requestMessages = 50_000
	requestBytes    = 64 << 20
	requestTime     = time.Second
	// A search works for workTime, and then all searches of the node pause pauseFactor times as long.
	workTime    = 250 * time.Microsecond
	pauseFactor = 3
	// pauseMax limits that pause. Longer work has waited for the disk.
	pauseMax = 200 * time.Millisecond
	// page is how many messages are looked up at a time.
	page = 128
)

// Searcher runs the searches of a node.
type Searcher struct {
	turn chan struct{} // has an element during a piece of work and the pause after it
}

// NewSearcher returns a Searcher.
func NewSearcher() *Searcher { return &Searcher{turn: make(chan struct{}, 1)} }

// scan is one request of a search.
type scan struct {
	q       *engine.Queue
	view    *queue.View
	filter  *filter.Filter
	count   int
	places  bool            // the result has Places
	pending []queue.Message // looked up and not examined
	body    []byte          // is reused
	bytes   uint64          // read so far
	result  status.SearchResult
}

// Search examines the next messages of a query. The result lacks UID and Term.
func (s *Searcher) Search(ctx context.Context, q *engine.Queue, query *status.SearchQuery) (
	status.SearchResult, error,
) {
	conditions, err := filter.Compile(query)
	if err != nil {
		return status.SearchResult{}, err
	}
	x := &scan{q: q, filter: conditions, count: query.Count}
	q.Read(func(state *queue.State) {
		x.view = state.View()
		x.places = state.HasScheduled()
	})
	x.result = status.SearchResult{Offsets: []uint64{}, Next: query.From, End: cmp.Or(query.End, x.view.Next())}
	for began, more := time.Now(), true; more; more = more && ctx.Err() == nil && time.Since(began) < requestTime {
		s.turn <- struct{}{}
		start := time.Now()
		for more = x.step(); more && time.Since(start) < workTime; {
			more = x.step()
		}
		wait.Sleep(ctx, min(pauseFactor*time.Since(start), pauseMax))
		<-s.turn
	}
	return x.result, nil
}

// step examines one message, and reports whether the request goes on.
func (x *scan) step() bool {
	r := &x.result
	if len(x.pending) == 0 {
		x.pending = x.view.Peek(r.Next, page)
	}
	if len(x.pending) == 0 || x.pending[0].Offset >= r.End {
		r.Next, r.Done = max(r.Next, r.End), true
		return false
	}
	if len(r.Offsets) >= x.count || r.Searched >= requestMessages || x.bytes >= requestBytes {
		return false
	}
	m := &x.pending[0]
	x.pending = x.pending[1:]
	r.Searched++
	r.Next = m.Offset + 1
	switch matches, err := x.matches(m); {
	case matches:
		r.Offsets = append(r.Offsets, m.Offset)
		if x.places {
			r.Places = append(r.Places, x.view.Place(m.Offset, r.End))
			r.Arrivals = x.view.Arrivals()
		}
	case err != nil && x.isPresent(m.Offset):
		r.Unreadable++
	}
	return true
}

func (x *scan) isPresent(offset uint64) (present bool) {
	x.q.Read(func(s *queue.State) { present = s.Holds(offset) })
	return present
}

func (x *scan) matches(m *queue.Message) (bool, error) {
	f := x.filter
	if f.NeedsHeaders() && m.HeaderBytes == 0 {
		return false, nil
	} else if !f.NeedsHeaders() && f.BodyMax() == 0 {
		return true, nil
	}
	headers, payload, err := x.q.OpenMessage(*m)
	if err != nil {
		return false, err
	}
	defer func() { _ = payload.Close() }() // it was only read
	x.bytes += uint64(m.HeaderBytes)
	if f.NeedsHeaders() {
		parsed, err := wire.ParseHeaders(headers)
		if err != nil || !f.MatchesHeaders(parsed) {
			return false, err
		}
	}
	if f.BodyMax() == 0 {
		return true, nil
	}
	length := int64(m.Length) - int64(m.HeaderBytes)
	n := int(min(length, f.BodyMax()))
	x.body = slices.Grow(x.body[:0], n)[:n]
	x.bytes += uint64(n)
	if _, err := io.ReadFull(payload, x.body); err != nil {
		return false, err
	}
	matches := f.MatchesBody(x.body)
	if !matches && length > f.BodyMax() {
		x.result.Partial++
	}
	return matches, nil
}
