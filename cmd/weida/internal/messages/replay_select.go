package messages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/wording"
	"weida/internal/cluster/capacity"
	"weida/internal/protocol/deaths"
	"weida/internal/rabbitspec/header"
)

// replaySelection chooses the messages of a replay, and counts the repeats among them. A repeat is a message whose job
// would run more than once.
type replaySelection struct {
	matcher
	queue       string
	skipRepeats bool
	pending     []uint64 // the offsets that the source's workers will still get, in order
	delayed     []uint64 // of those

	taken    capacity.Load
	largest  uint64 // of the taken bodies
	expiring uint64 // taken messages with the AMQP property expiration
	// These count the matching messages that have returned to the source, and those of pending and of delayed.
	retries, waiting, early uint64
	foreign                 uint64 // matching dead letters that have not died in the source
}

// findPending looks up the messages of a range that are still in the source's backlog.
func (s *replaySelection) findPending(ctx context.Context, c *client.Client, from, end uint64) error {
	if from >= end {
		return nil
	}
	for d, err := range c.Peek(ctx, s.queue, client.PeekOptions{From: from, Count: end - from, States: true}) {
		if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.IsStream {
			return nil
		}
		if err != nil || d.Offset >= end {
			return err
		}
		if d.State.Dead == "" {
			s.pending = append(s.pending, d.Offset)
		}
		if d.State.Delay > 0 {
			s.delayed = append(s.delayed, d.Offset)
		}
	}
	return nil
}

// take returns the body of a message that the replay publishes, and otherwise nil.
func (s *replaySelection) take(m *client.Record) (io.Reader, error) {
	body, err := s.match(m)
	if body == nil {
		return nil, err
	}
	repeats := s.countRepeat(m)
	if repeats && s.skipRepeats {
		body = nil
	} else {
		s.taken = s.taken.Plus(loadOf(m))
		if m.Headers.Get(header.Expiration) != "" {
			s.expiring++
		}
		s.largest = max(s.largest, uint64(m.Length))
	}
	return body, nil
}

// countRepeat reports whether a message is a repeat, and counts it.
func (s *replaySelection) countRepeat(m *client.Record) bool {
	died := deaths.Of(m.Headers)
	_, pending := slices.BinarySearch(s.pending, m.Offset)
	_, delayed := slices.BinarySearch(s.delayed, m.Offset)
	switch {
	case slices.ContainsFunc(died, func(d deaths.Death) bool { return d.Queue == s.queue }):
		s.retries++
	case delayed:
		s.early++
	case pending:
		s.waiting++
	case len(died) > 0:
		s.foreign++
		return false
	default:
		return false
	}
	return true
}

func (s *replaySelection) repeats() uint64 { return s.retries + s.waiting + s.early }

// notes returns a sentence for each kind of repeat, and for copies that outlive their originals.
func (s *replaySelection) notes() (notes []string) {
	add := func(n uint64, what, effect string) {
		if s.skipRepeats {
			effect = "left out"
		} else {
			effect += "; --skip-repeats leaves such repeats out"
		}
		if n > 0 {
			notes = append(notes, fmt.Sprintf("%s %s: %s", wording.Amount(n, "message"), what, effect))
		}
	}
	add(s.retries, "that returned to the source for a retry", "each is a further copy of its job")
	add(s.early, "still delayed in the source", "each copy has no delay, and the original still runs")
	add(s.waiting, "not yet settled in the source", "each original still runs too")
	if s.foreign > 0 {
		notes = append(notes, wording.Amount(s.foreign, "dead letter")+" of other queues: each is replayed, also if an "+
			"application has published it as a retry")
	}
	if s.skipRepeats && s.taken.Messages > 1 {
		notes = append(notes, "--skip-repeats does not recognize a message that a redrive or a move has brought back, or "+
			"that an application has published again: each is a further copy of its job")
	}
	if s.expiring > 0 {
		notes = append(notes, wording.Amount(s.expiring, "message")+" with an AMQP expiration: it has no effect on the "+
			"copy, also if the original has expired")
	}
	return notes
}

func loadOf(m *client.Record) capacity.Load {
	headers := uint64(len(m.Headers.Append(nil)))
	load := capacity.Load{Messages: 1, Bytes: uint64(m.Length) + headers, HeaderBytes: headers}
	if m.Headers.Get(wire.HeaderGroup) != "" {
		load.Grouped = 1
	}
	return load
}
