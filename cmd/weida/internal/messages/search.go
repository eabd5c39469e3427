package messages

import (
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
)

// Search finds the offsets of a queue's messages that meet the conditions of a query.
type Search struct {
	Admin *adminclient.Client
	Queue string
	Query status.SearchQuery // its Count is ignored
	Count uint64             // the most messages to find; 0 is all

	total    status.SearchResult // of the requests so far, without their offsets; UID and Term are those of the first
	found    uint64
	places   [][]int64 // of the last request
	arrivals *int64    // of the first request with places
}

// parts yields the offsets that each request finds.
func (s *Search) parts(ctx context.Context) iter.Seq2[[]uint64, error] {
	return func(yield func([]uint64, error) bool) {
		for q, t := s.Query, &s.total; !t.Done && (s.Count == 0 || s.found < s.Count); q.From, q.End = t.Next, t.End {
			if q.Count = status.SearchCountMax; s.Count != 0 {
				q.Count = int(min(s.Count-s.found, status.SearchCountMax))
			}
			r, err := s.Admin.Search(ctx, s.Queue, q)
			if err != nil {
				yield(nil, err)
				return
			}
			if t.UID == 0 {
				t.UID, t.Term = r.UID, r.Term
			}
			t.Searched, t.Partial, t.Unreadable = t.Searched+r.Searched, t.Partial+r.Partial, t.Unreadable+r.Unreadable
			t.Done, t.Next, t.End = r.Done, r.Next, r.End
			if s.arrivals == nil && len(r.Places) > 0 {
				s.arrivals = new(int64(r.Arrivals))
			}
			s.places = r.Places
			if s.found += uint64(len(r.Offsets)); !yield(r.Offsets, nil) {
				return
			}
		}
	}
}

// Select runs the whole search, and returns the offsets in the order in which their messages join the queue. Messages
// that leave the queue afterwards do not refuse the selection.
func (s *Search) Select(ctx context.Context) (x status.Selection, _ error) {
	places := make(map[uint64][]int64)
	for offsets, err := range s.parts(ctx) {
		if err != nil {
			return x, err
		}
		x.Offsets = append(x.Offsets, offsets...)
		for i, place := range s.places {
			place[1] = min(place[1], *s.arrivals+1)
			places[offsets[i]] = place
		}
	}
	sortByPlace(x.Offsets, places)
	x.UID, x.Term, x.SkipGone = s.total.UID, s.total.Term, true
	return x, nil
}

// sortByPlace sorts rising offsets. A request gives no places if the queue has no scheduled message.
func sortByPlace(offsets []uint64, places map[uint64][]int64) {
	if len(places) == 0 {
		return
	}
	for _, offset := range offsets {
		if places[offset] == nil {
			places[offset] = []int64{2*int64(offset) + 1}
		}
	}
	slices.SortStableFunc(offsets, func(a, b uint64) int { return slices.Compare(places[a], places[b]) })
}

// InOrder returns rising offsets in the order in which their messages join a queue. Those that it lacks come last.
func InOrder(ctx context.Context, a *adminclient.Client, queue string, offsets []uint64) ([]uint64, error) {
	if len(offsets) <= status.SelectionMax { // the queue orders the messages of one request
		return offsets, nil
	}
	s := Search{Admin: a, Queue: queue, Query: status.SearchQuery{From: offsets[0]}}
	s.Query.End = max(offsets[len(offsets)-1], offsets[len(offsets)-1]+1)
	all, err := s.Select(ctx)
	lacks := make(map[uint64]bool, len(offsets))
	for _, offset := range offsets {
		lacks[offset] = true
	}
	sorted := slices.DeleteFunc(all.Offsets, func(offset uint64) bool { return !lacks[offset] })
	for _, offset := range sorted {
		delete(lacks, offset)
	}
	return append(sorted, slices.Sorted(maps.Keys(lacks))...), err
}

// peek yields the messages that the search finds, unless they have left the queue since.
func (s *Search) peek(ctx context.Context, c *client.Client) iter.Seq2[*client.Delivery, error] {
	return func(yield func(*client.Delivery, error) bool) {
		for offsets, err := range s.parts(ctx) {
			if err != nil {
				yield(nil, err)
				return
			}
			for n := 0; len(offsets) > 0; offsets = offsets[n:] {
				for n = 1; n < len(offsets) && offsets[n] == offsets[n-1]+1; {
					n++
				}
				for d, err := range c.Peek(ctx, s.Queue, client.PeekOptions{From: offsets[0], Count: uint64(n), Details: true}) {
					if err == nil && !slices.Contains(offsets[:n], d.Offset) {
						break
					} else if !yield(d, err) {
						return
					}
				}
			}
		}
	}
}

// Report says how far the search has got, and what it could not examine.
func (s *Search) Report(out io.Writer) {
	t := &s.total
	if t.UID == 0 {
		return
	}
	fmt.Fprintf(out, "%s: found %d among %s", wording.Printable(s.Queue), s.found, wording.Amount(t.Searched, "message"))
	if !t.Done {
		fmt.Fprintf(out, "; more may follow, and --from %d goes on", t.Next)
	}
	if t.Partial > 0 {
		fmt.Fprintf(out, "; %d had a body too long to be searched to its end", t.Partial)
	}
	if t.Unreadable > 0 {
		fmt.Fprintf(out, "; %d are damaged, and were not searched", t.Unreadable)
	}
	fmt.Fprintln(out)
}
