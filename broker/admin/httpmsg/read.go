package httpmsg

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
)

const (
	readCountDefault = 100
	readCountMax     = 10_000
	// pageBytesMax limits the bodies and headers of a page that has several messages.
	pageBytesMax = 4 << 20
	// readWindow is about how many bytes a read fetches beyond the end of its page.
	readWindow = 128 << 10
)

// HistoryPage is the answer to a read.
type HistoryPage struct {
	Messages []Message `json:"messages"`
	PageEnd
}

// PageEnd is what follows the messages of a HistoryPage.
type PageEnd struct {
	Cursor    string `json:"cursor"` // the value of from that continues the read
	More      bool   `json:"more"`
	First     uint64 `json:"first"`
	End       uint64 `json:"end"`
	Truncated bool   `json:"truncated"`        // from is a time, and some messages since then are cut
	Missed    *Gap   `json:"missed,omitempty"` // with Truncated: the offsets that have those messages
	Gap       *Gap   `json:"gap,omitempty"`    // it has begun in the body of the last message
}

// Gap is the JSON form of a wire.Gap.
type Gap struct {
	Reason string `json:"reason"`
	From   uint64 `json:"from"`
	End    uint64 `json:"end"`
	Cursor string `json:"cursor"`
}

func describeGap(g *wire.Gap) Gap { return Gap{g.Reason.String(), g.From, g.End, g.Next.String()} }

// GapRefusal is the answer to a read that begins at a gap.
type GapRefusal struct {
	status.Refusal
	Gap Gap `json:"gap"`
}

func (s *Server) historyRoute() httpapi.Route {
	return httpapi.Route{
		Method: "GET", Path: HistoryPath, Needs: httpapi.QueueConsumer,
		Serve:   s.admit(longPoll, asConsumer((*call).read)),
		Summary: "read the history in order, and change nothing",
		Params: []httpapi.Param{
			{Name: "from", Doc: "first, which is the default, last, next, an offset, an age, a time or a cursor"},
			{Name: "end", Doc: "the offset before which to stop"},
			{Name: "wait", Doc: "how long to wait for the first message; 0s by default, at most 5m"},
			{Name: "count", Doc: "the most messages to return; 100 by default, at most 10000; 0 gives only the cursor"},
			{Name: "maxBodyBytes", Doc: "cut longer bodies to this size; by default they are whole"},
		},
		Answers: append(httpapi.OK(HistoryPage{}), httpapi.Answer{Status: http.StatusGone, Body: GapRefusal{}}),
	}
}

// page is a read under way.
type page struct {
	list                *messageList
	count, end, bodyMax uint64
	wait                time.Duration

	start  wire.Reading
	cursor wire.Cursor // after the last whole message of list
	bytes  int64
	gap    *wire.Gap // at cursor
	missed *Gap      // before the start
}

func (x *call) read() error {
	from, fromErr := x.start()
	end, endErr := x.Number("end", wire.InstanceMax, 0, wire.InstanceMax)
	wait, waitErr := x.Duration("wait", wire.WaitMax*time.Millisecond)
	count, countErr := x.Number("count", readCountDefault, 0, readCountMax)
	bodyMax, sizeErr := x.Number("maxBodyBytes", math.MaxInt64, 0, math.MaxInt64)
	if err := cmp.Or(fromErr, endErr, waitErr, countErr, sizeErr, x.readNothing()); err != nil {
		return err
	}
	p := page{list: newMessageList(x), count: count, end: end, bodyMax: bodyMax, wait: wait}
	o := client.ReadOptions{From: from, End: max(end, 1), Follow: wait > 0, Window: readWindow}
	if count == 0 {
		o.End = 1 // 0 would be no end
	}
	return p.answer(x.gateway.Read(x.withOrigin(x.Context()), x.Caller.Who.Key, x.Name, o, p.fill))
}

func (x *call) start() (wire.Start, error) {
	text, given := x.Query["from"]
	if !given {
		return wire.Start{}, nil
	}
	if strings.Contains(text, "T") { // a query reads the + of a time zone as a space
		text = strings.Replace(text, " ", "+", 1)
	}
	from, err := client.ParseStart(text)
	if err != nil {
		return from, httpapi.Bad("the parameter from: %v", err)
	}
	return from, nil
}

// fill adds messages until the page is full, or until it would have to wait for a second one.
func (p *page) fill(ctx context.Context, r *client.Reader) error {
	p.start, p.cursor = r.Start(), r.Cursor()
	if p.count == 0 && !p.start.Truncated {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m, err := p.first(ctx, cancel, r)
	if gap, isGap := errors.AsType[*wire.Gap](err); isGap && p.start.Truncated && gap.Next == p.start.At {
		p.missed = new(describeGap(gap))
		m, err = p.first(ctx, cancel, r)
	}
	if p.count == 0 {
		return nil
	}
	for ; err == nil; m, err = r.Next(ctx) {
		switch added, err := p.add(m); {
		case errors.Is(err, client.ErrRecordBroken): // the gap follows
		case !added:
			return err
		case uint64(p.list.count) == p.count || p.cursor.Offset >= p.start.End && !r.Ready():
			return nil
		}
	}
	if err == io.EOF { //nolint:errorlint // a lost connection may wrap it
		return nil
	}
	p.gap, _ = errors.AsType[*wire.Gap](err)
	return err
}

// first is r.Next, and returns io.EOF at the end of the wait. ctx has no deadline, because the body is read under it.
func (p *page) first(ctx context.Context, cancel func(), r *client.Reader) (*client.Record, error) {
	if p.wait == 0 || p.cursor.Offset != p.start.End {
		return r.Next(ctx)
	}
	waiting, release := context.WithTimeout(p.list.x.Input, p.wait)
	defer release()
	inTime := context.AfterFunc(waiting, cancel)
	if m, err := r.Next(ctx); inTime() {
		return m, err
	}
	return nil, io.EOF
}

// add reports whether the page has taken a message.
func (p *page) add(r *client.Record) (bool, error) {
	x, size := p.list.x, min(r.Length, int64(p.bodyMax))
	p.bytes += size
	for _, h := range r.Headers {
		p.bytes += int64(len(h.Key) + len(h.Value))
	}
	if r.Offset >= p.end || p.list.broken || p.list.count > 0 && p.bytes > pageBytesMax {
		return false, nil
	}
	d := &client.Delivery{Offset: r.Offset, Headers: r.Headers, Length: r.Length}
	if !x.raise(x.outgoing, readWindow+answerCost(d, size), receiveMemoryWait) {
		return false, errNoMemory
	}
	m := describeMessage(d)
	m.Cursor, m.Time = r.Cursor.String(), r.Time.UTC().Format(status.MessageTime)
	if err := p.list.add(m, r, size); err != nil {
		return false, err
	}
	if p.list.broken {
		return false, client.ErrRecordBroken
	}
	p.cursor = r.Cursor
	return p.list.err == nil, nil
}

// answer ends the response. A gap or a failure after some messages is left to the next request.
func (p *page) answer(failure *wire.Error) error {
	end := PageEnd{First: p.start.First, Truncated: p.start.Truncated, Missed: p.missed}
	switch {
	case p.list.count == 0 && failure != nil:
		no := refusedWith(failure)
		if failure.Code == wire.HistoryGap && p.gap != nil {
			no.Answer = httpapi.Encode(GapRefusal{no.Body(), describeGap(p.gap)})
		}
		return no
	case p.list.broken && p.gap != nil:
		p.cursor, end.Gap = p.gap.Next, new(describeGap(p.gap))
	case p.list.broken:
		p.list.err = client.ErrRecordBroken
	}
	if end.End = p.start.End; p.list.count > 0 {
		end.End = max(end.End, p.cursor.Offset)
	}
	end.Cursor, end.More = p.cursor.String(), p.cursor.Offset < min(p.end, end.End)
	p.list.end("," + string(bytes.TrimSuffix(httpapi.Encode(end)[1:], []byte("}\n"))))
	return nil
}
