package messages

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/remote"
	"weida/internal/text/input"
	"weida/internal/text/timestamp"
)

// Purge deletes the waiting messages of a queue, or a part of its history.
type Purge struct {
	Cluster remote.Cluster
	Queue   string
	History bool
	Before  *wire.Cursor // with History; nil is all
}

// adviceTimeout bounds a request to the admin API without which a purge can go on.
const adviceTimeout = 5 * time.Second

// SetBefore reads the PLACE of --before. Any other than an offset or a cursor needs the permission consume.
func (p *Purge) SetBefore(ctx context.Context, text string) error {
	if offset, err := input.ParseUint(text); err == nil {
		p.Before = &wire.Cursor{Offset: offset}
		p.warnOfYear(ctx, offset)
		if checkOffset("before", offset, 0) == nil {
			return nil
		}
		return checkOffset("before", offset, p.history(ctx).End)
	}
	place, err := parsePlace("before", text)
	if err != nil || place.Kind == wire.StartCursor {
		p.Before = &place.Cursor
		return err
	}
	c, _, err := dialHistory(ctx, p.Cluster, p.Queue)
	if err != nil {
		return err
	}
	defer c.Close()
	r, err := c.Read(ctx, p.Queue, client.ReadOptions{From: place, End: 1}) // this refuses a time in the future
	if err != nil {
		return fmt.Errorf("--before: %w", wording.AsRead(err))
	}
	defer r.Close()
	p.Before = new(r.Start().At)
	return nil
}

// warnOfYear warns of an offset beyond the end of the history that reads as a year.
func (p *Purge) warnOfYear(ctx context.Context, offset uint64) {
	const firstYear, lastYear = 1970, 2100
	if offset < firstYear || offset > lastYear {
		return
	}
	h := p.history(ctx)
	if h.Messages > 0 && offset > h.End {
		fmt.Fprintf(os.Stderr, "warning: --before %d is an offset beyond the end, so this takes the whole history; for "+
			"the year, write %[1]d-01-01\n", offset)
	}
}

// checkOffset refuses a time in the place of an offset. end is that of the history.
func checkOffset(flag string, offset, end uint64) error {
	if err := timestamp.CheckOffset(offset, end, time.Now()); err != nil {
		return fmt.Errorf("--%s: %w; write it in that form if you mean it; nothing was changed", flag, err)
	}
	return nil
}

// history describes the queue's history. It is zero if the admin API does not tell.
func (p *Purge) history(ctx context.Context) (h status.History) {
	ctx, cancel := context.WithTimeout(ctx, adviceTimeout)
	defer cancel()
	a, err := p.Cluster.Admin()
	if err != nil {
		return h
	}
	if q, err := a.Queue(ctx, p.Queue); err == nil && q.Live != nil && q.Live.History != nil {
		return *q.Live.History
	}
	return h
}

func (p *Purge) cut() wire.Cursor { return *cmp.Or(p.Before, &wire.Cursor{Offset: math.MaxUint64}) }

// Unread returns how many of the messages the slowest named reader has not read.
func (p *Purge) Unread(ctx context.Context) uint64 {
	if !p.History {
		return 0
	}
	h := p.history(ctx)
	end := min(p.cut().Offset, h.End)
	return end - min(max(h.End-h.MaxLag, h.First), end)
}

// Preview counts the messages.
func (p *Purge) Preview(ctx context.Context) (*status.PurgeResponse, error) {
	a, err := p.Cluster.Admin()
	switch {
	case err != nil:
		return nil, err
	case p.History:
		return a.PreviewCut(ctx, p.Queue, min(p.cut().Offset, wire.InstanceMax))
	}
	return a.Purge(ctx, p.Queue, true)
}

// Question asks for confirmation. It has the count, unless the admin API does not tell.
func (p *Purge) Question(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, adviceTimeout)
	defer cancel()
	question := fmt.Sprintf("Delete all ready, delayed and dead messages from %q permanently?", p.Queue)
	if p.Before != nil {
		question = fmt.Sprintf("Delete the history of %q below offset %d permanently?", p.Queue, p.Before.Offset)
	} else if p.History {
		question = fmt.Sprintf("Delete the whole history of %q permanently?", p.Queue)
	}
	if r, err := p.Preview(ctx); err == nil {
		return fmt.Sprintf("This takes %d of %s. %s", r.Purged, wording.Amount(r.Purged+r.Left, "message"), question)
	}
	return question
}

// Run deletes the messages.
func (p *Purge) Run(ctx context.Context) (done client.Purged, err error) {
	err = Request(ctx, p.Cluster, p.Queue, func(c *client.Client) (err error) {
		if p.History {
			done, err = c.CutHistory(ctx, p.Queue, p.cut())
		} else {
			done, err = c.Purge(ctx, p.Queue)
		}
		return err
	})
	return done, err
}
