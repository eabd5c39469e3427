package client

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
	durations "weida/internal/text/duration"
	"weida/internal/text/timestamp"
)

// ParseStart reads where a reader begins: first, last, next, an offset, a duration before now such as 2h, a time with
// its zone such as 2030-01-31T08:00Z, @ and a Unix time, or a cursor.
func ParseStart(s string) (wire.Start, error) {
	words := map[string]wire.StartKind{"first": wire.StartFirst, "last": wire.StartLast, "next": wire.StartNext}
	if kind, ok := words[s]; ok {
		return wire.Start{Kind: kind}, nil
	}
	if offset, err := strconv.ParseUint(s, 10, 62); err == nil {
		return wire.Start{Kind: wire.StartOffset, Value: offset}, nil
	}
	if ago, err := durations.Parse(s); err == nil && !strings.ContainsAny(s, "+-") {
		return wire.Start{Kind: wire.StartAgo, Value: uint64(ago.Milliseconds())}, nil
	}
	if t, ok := timestamp.Parse(s, nil); ok {
		return wire.Start{Kind: wire.StartTime, Value: uint64(max(t.UnixMilli(), 0))}, nil
	}
	if cursor, err := wire.ParseCursor(s); err == nil {
		return wire.Start{Kind: wire.StartCursor, Cursor: cursor}, nil
	}
	return wire.Start{}, fmt.Errorf("%.80q is not a place in a history: write first, last, next, an offset such as 120, "+
		"an age such as 2h, a time with its zone such as 2030-01-31T08:00:00Z, or a cursor such as c12-120-3", s)
}

// History describes a queue's history and its named readers.
type History struct {
	wire.HistoryInfo
	Readers []wire.ReaderInfo // in order of name
}

// History describes a queue's history. It lists all named readers, or only the one with a name that is not empty. It
// needs the consume permission. The errors are those of Peek, and wire.NoHistory.
func (c *Client) History(ctx context.Context, queue, name string) (h History, err error) {
	if err := checkReader(queue, name); err != nil {
		return h, err
	}
	read := func(response *opened) error {
		for h = (History{}); ; {
			f, err := response.next(ctx)
			if err != nil {
				return err
			}
			switch f := f.(type) {
			case *wire.ReaderInfo:
				h.Readers = append(h.Readers, *f)
			case *wire.HistoryInfo:
				h.HistoryInfo = *f
				return nil
			default:
				return frameError(f, "in response to ASK_HISTORY")
			}
		}
	}
	request := &wire.AskHistory{Queue: queue, Name: name}
	err = c.persist(ctx, func() error {
		return c.do(ctx, queue, true, func(l *link) error { return l.read(ctx, request, read) })
	})
	return h, err
}

// CutHistory removes the messages below an offset from a queue's history. The backlog keeps its messages. before.UID
// names the queue, unless it is 0. Left counts the messages that the history still has. CutHistory needs the admin
// permission. The errors are those of Purge, and wire.NoHistory.
func (c *Client) CutHistory(ctx context.Context, queue string, before wire.Cursor) (Purged, error) {
	if err := checkReader(queue, "", before.UID); err != nil {
		return Purged{}, err
	}
	request := &wire.CutHistory{Queue: queue, UID: before.UID, Before: min(before.Offset, wire.InstanceMax)}
	f, err := c.request(ctx, queue, false, request)
	if err != nil {
		return Purged{}, unlessOlder(err)
	}
	p, ok := f.(*wire.Purged)
	if !ok {
		return Purged{}, frameError(f, "in response to CUT_HISTORY")
	}
	return Purged{p.Count, p.Left}, nil
}

// ChangeReader stores or deletes the position of a named reader. It needs the consume permission. The errors are those
// of History, and wire.ReaderConflict if the change's condition fails or a connected reader has the name.
func (c *Client) ChangeReader(ctx context.Context, change wire.ChangeReader) error {
	at := change.Cursor
	if err := checkReader(change.Queue, change.Name, at.UID, at.Offset, at.Epoch, change.Condition); err != nil {
		return err
	}
	if change.Action > wire.ReaderDelete {
		return outOfRange("The action %d is unknown", change.Action)
	}
	return c.persist(ctx, func() error { return c.done(ctx, change.Queue, "", &change) })
}

// persist repeats an idempotent request through a change of leader, for at most defaultTimeout.
func (c *Client) persist(ctx context.Context, request func() error) error {
	for began, round := time.Now(), 0; ; round++ {
		err := request()
		if err == nil || !retryable(err) || time.Since(began) >= defaultTimeout {
			return unlessOlder(err)
		}
		if !wait.Sleep(ctx, backoff(round, c.o.Jitter())) {
			return err
		}
	}
}

// checkReader rejects names and numbers that no frame can carry.
func checkReader(queue, name string, numbers ...uint64) error {
	if len(name) > wire.IDMax {
		return outOfRange("The reader's name has %d bytes; the limit is %d", len(name), wire.IDMax)
	}
	for _, n := range numbers {
		if n > wire.InstanceMax {
			return outOfRange("%d is too high for an offset, a time or a part of a cursor", n)
		}
	}
	return checkNames(queue, "")
}
