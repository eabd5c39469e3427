package messages

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"weida/broker/api/filter"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
)

// Selector chooses messages of a history. The zero value takes all.
type Selector struct {
	Query status.SearchQuery // only its conditions count
	Last  uint64             // start with so many of the newest messages that meet them; 0 leaves the start to --from
}

// matcher applies the conditions of a Selector.
type matcher struct {
	filter  *filter.Filter
	partial uint64 // messages that did not match as far as they were searched
}

func (s *Selector) matcher() (*matcher, error) {
	f, err := filter.Compile(&s.Query)
	if err != nil {
		return nil, fmt.Errorf("%w; nothing was read", err)
	}
	return &matcher{filter: f}, nil
}

// match returns the whole body of a message that meets the conditions, and otherwise nil.
func (x *matcher) match(m *client.Record) (body io.Reader, _ error) {
	if !x.filter.MatchesHeaders(m.Headers) {
		return body, nil
	}
	if x.filter.BodyMax() == 0 {
		return m, nil
	}
	start := make([]byte, min(m.Length, x.filter.BodyMax()))
	if _, err := io.ReadFull(m, start); err != nil {
		return nil, err
	}
	if x.filter.MatchesBody(start) {
		body = io.MultiReader(bytes.NewReader(start), m)
	} else if m.Length > x.filter.BodyMax() {
		x.partial++
	}
	return body, nil
}

func (x *matcher) warnOfPartial() {
	if x.partial > 0 {
		fmt.Fprintf(os.Stderr, "warning: left out with a body too long to be searched to its end: %s\n",
			wording.Amount(x.partial, "message"))
	}
}

// readBody returns a body that match has returned.
func readBody(m *client.Record, body io.Reader) ([]byte, error) {
	if body == m {
		return m.Bytes()
	}
	return io.ReadAll(body)
}

// lastSpan is how many offsets the search for the last matches reads at first. It doubles with each step back.
const lastSpan = 1024

// findLast returns the start of the last n matching messages among the offsets from first up to end.
func (x *matcher) findLast(ctx context.Context, c *client.Client, queue string, first, end, n uint64) (
	wire.Start, error,
) {
	probe := matcher{filter: x.filter}
	if !x.filter.NeedsHeaders() && x.filter.BodyMax() == 0 {
		if end <= first || end-first <= n {
			return wire.Start{Kind: wire.StartFirst}, nil
		}
		return wire.Start{Kind: wire.StartOffset, Value: end - n}, nil
	}
	for span := uint64(lastSpan); end > first; span *= 2 {
		from := end - min(span, end-first)
		var found []uint64
		err := scanHistory(ctx, c, queue, from, end, func(m *client.Record) error {
			body, err := probe.match(m)
			if body != nil {
				found = append(found, m.Offset)
			}
			return err
		})
		if err != nil {
			return wire.Start{}, err
		}
		if uint64(len(found)) >= n {
			return wire.Start{Kind: wire.StartOffset, Value: found[uint64(len(found))-n]}, nil
		}
		n -= uint64(len(found))
		end = from
	}
	return wire.Start{Kind: wire.StartFirst}, nil
}

// scanHistory visits the messages from an offset up to end, or until visit returns io.EOF. It passes over gaps.
func scanHistory(ctx context.Context, c *client.Client, queue string, from, end uint64,
	visit func(*client.Record) error,
) error {
	if from >= end {
		return nil
	}
	start := wire.Start{Kind: wire.StartOffset, Value: from}
	r, err := c.Read(ctx, queue, client.ReadOptions{From: start, End: end, Clamp: true})
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		m, err := r.Next(ctx)
		if err == nil {
			err = visit(m)
		}
		switch _, isGap := errors.AsType[*wire.Gap](err); {
		case err == io.EOF: //nolint:errorlint // a lost connection may wrap it
			return nil
		case err != nil && !isGap && !errors.Is(err, client.ErrRecordBroken):
			return err
		}
	}
}
