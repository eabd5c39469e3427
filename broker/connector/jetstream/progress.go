package jetstream

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	js "github.com/nats-io/nats.go/jetstream"
)

// mark identifies a message. A message that reuses a sequence has another time.
type mark struct {
	Sequence uint64 `json:"seq"`
	Time     int64  `json:"time"` // Unix nanoseconds
	// Cut means that the marked message was lost. Time is then only an upper bound for the messages up to Sequence.
	Cut bool `json:"cut,omitempty"`
}

// epoch gives the messages from a sequence on their own partition. One begins where a stream lost its tail and uses
// sequences again, because the queue would drop those messages as duplicates in the earlier partition.
type epoch struct {
	From uint64 `json:"from"`
	ID   int64  `json:"id"`
}

// maxEpochs bounds the consumer's metadata.
const maxEpochs = 16

// progress is what a source knows beyond the consumer's own state. It is kept in the consumer's metadata.
type progress struct {
	Connector string  `json:"connector"`
	Start     uint64  `json:"start,omitempty"` // the connector began after this sequence
	Newest    mark    `json:"newest"`          // the last message that was handed over
	Epochs    []epoch `json:"epochs,omitempty"`
	// Restart is the sequence to which the consumer has yet to be reset, or 0.
	Restart uint64 `json:"restart,omitempty"`
	// Next is the first sequence that the source may still need. It is 0 until the server has said where it begins.
	Next uint64 `json:"next,omitempty"`
	// Awaited is the sequence of a message that the filter selects, and that was unread when the source looked it up.
	Awaited uint64 `json:"awaited,omitempty"`
	// Sparse is the end of a stream that already had gaps when the source began, or 0. Those gaps are no loss.
	Sparse uint64 `json:"sparse,omitempty"`
	// Unchecked says that the stream has removed unread messages, which the filter may have selected.
	Unchecked bool `json:"unchecked,omitempty"`
}

// memory keeps a source's progress between its connections. The consumer's copy is older, and the server can lose it
// together with the messages.
type memory struct {
	mu       sync.Mutex
	stream   string // the partition without an epoch; the other fields describe it
	progress progress
	floor    uint64 // the messages up to this sequence need not be read again
}

// epochOf returns the id of the epoch that a sequence is in, or 0.
func (p *progress) epochOf(sequence uint64) int64 {
	for _, e := range slices.Backward(p.Epochs) {
		if sequence >= e.From {
			return e.ID
		}
	}
	return 0
}

// begin starts an epoch, which replaces those at the same or a later sequence.
func (p *progress) begin(from uint64, id int64) {
	kept := slices.DeleteFunc(slices.Clone(p.Epochs), func(e epoch) bool { return e.From >= from })
	p.Epochs = append(kept[max(0, len(kept)-maxEpochs+1):], epoch{from, id})
	p.Newest = mark{min(p.Newest.Sequence, from-1), p.Newest.Time, true}
	p.forgetNext()
}

// forgetNext lets the source go on wherever the consumer does.
func (p *progress) forgetNext() {
	p.Next = 0
	p.Awaited = 0
	p.Sparse = 0
}

// firstReused returns the first sequence that the stream has used or will use for a second message, or 0 if there is
// none. delivered is the highest sequence that the consumer or the queue has. If newest is older than the loss,
// the result is too low, which repeats messages and skips none.
func firstReused(ctx context.Context, stream js.Stream, filter string, newest mark, delivered uint64) (uint64, error) {
	state := stream.CachedInfo().State
	// next returns the first message at or after a sequence, or a zero mark.
	next := func(sequence uint64) (mark, error) {
		m, err := stream.GetMsg(ctx, sequence, js.WithGetMsgSubject(filter))
		if errors.Is(err, js.ErrMsgNotFound) {
			return mark{}, nil
		} else if err != nil {
			return mark{}, err
		}
		return mark{Sequence: m.Sequence, Time: m.Time.UnixNano()}, nil
	}
	shrunk := state.LastSeq < max(delivered, newest.Sequence)
	if !shrunk && newest.Sequence > 0 {
		if m, err := next(newest.Sequence); err != nil || m == newest {
			return 0, err
		}
	}
	// Search for the first message up to newest's sequence that was stored later than newest.
	end := min(newest.Sequence, state.LastSeq) + 1
	first := end
	for low, high := max(state.FirstSeq, 1), end; low < high; {
		middle := low + (high-low)/2
		m, err := next(middle)
		switch {
		case err != nil:
			return 0, err
		case m.Sequence == 0 || m.Sequence >= end:
			high = middle
		case m.Time > newest.Time || m.Sequence == newest.Sequence && m != newest && !newest.Cut:
			first, high = m.Sequence, middle
		default:
			low = m.Sequence + 1
		}
	}
	if first == end && !shrunk {
		return 0, nil
	}
	return first, nil
}

// newEpochID returns an id that the queue has not seen.
func newEpochID() int64 { return time.Now().UnixNano() }
