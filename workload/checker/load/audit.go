package load

import (
	"context"
	"fmt"
	"io"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/workload/checker"
)

// Peek returns an audit that lists the messages of a queue. It does not record it.
func Peek(ctx context.Context, c *client.Client, q checker.Queue) (*checker.Audit, error) {
	audit := &checker.Audit{Queue: q, Attempts: make(map[uint64]uint64)}
	for d, err := range c.Peek(ctx, q.Name, client.PeekOptions{}) {
		if err != nil {
			return nil, fmt.Errorf("audit of queue %s: %w", q.Name, err)
		}
		stored, err := read(d)
		if err != nil {
			return nil, fmt.Errorf("audit of queue %s: body at offset %d: %w", q.Name, d.Offset, err)
		}
		audit.Messages = append(audit.Messages, stored)
		audit.Attempts[d.Offset] = d.Attempt
	}
	return audit, nil
}

// read reads the body of a delivered or peeked message, and describes the message.
func read(d *client.Delivery) (checker.Stored, error) {
	body, err := io.ReadAll(d.Body())
	if err == nil && int64(len(body)) != d.Length {
		err = &client.ProtocolError{Cause: fmt.Sprintf("offset %d: got %d of %d bytes", d.Offset, len(body), d.Length)}
	}
	m := checker.Message{Producer: d.Producer, Seq: d.Seq, Length: d.Length, Digest: checker.DigestOf(body)}
	return checker.Stored{Offset: d.Offset, Term: d.Term, Message: m}, err
}

// Counters converts a queue's live counters for an audit.
func Counters(l *status.Live) *checker.Counters {
	return &checker.Counters{
		In: l.In, Ready: l.Ready, Unsettled: l.Unsettled, Accepted: l.Accepted, Rejected: l.Rejected, Purged: l.Purged,
		Released: l.Released, Delayed: l.Delayed, Dead: l.Dead, DeadLettered: l.DeadLettered, Redriven: l.Redriven,
		Expired: l.Expired, Exhausted: l.Exhausted, TimedOut: l.TimedOut,
	}
}

// NoteLosses records the data-loss events that a queue shows, which are its latest ones.
func NoteLosses(h *checker.Recorder, q checker.Queue, l *status.Live) {
	if l.DataLoss != nil {
		for _, e := range l.DataLoss.Events {
			h.Note(&checker.DataLoss{Queue: q, From: e.FromOffset, Term: e.Term})
		}
	}
}
