package engine

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
	"weida/segment"
)

func TestAdmitChecksHeadersAndTimes(t *testing.T) {
	t.Parallel()
	header := func(key string, size int) []byte {
		return wire.Headers{{Key: key, Value: strings.Repeat("v", size)}}.Append(nil)
	}
	const limit = 100
	for name, c := range map[string]struct {
		f    wire.Publish
		want wire.Code
	}{
		"a full payload with headers": {wire.Publish{Headers: header("k", 500), Body: make([]byte, limit)}, wire.OK},
		"a long payload":              {wire.Publish{Headers: header("k", 1), Body: make([]byte, limit+1)}, wire.TooLarge},
		"headers beyond the capacity": {wire.Publish{Headers: header("k", 2000)}, wire.TooLarge},
		"long headers":                {wire.Publish{Headers: header("k", 1<<20)}, wire.HeadersTooLarge},
		"a bad key":                   {wire.Publish{Headers: header("K", 1)}, wire.BadHeaders},
		"the longest times":           {wire.Publish{Delay: feature.LongTimeMaxMS, TTL: feature.LongTimeMaxMS}, wire.OK},
		"a long delay":                {wire.Publish{Delay: feature.LongTimeMaxMS + 1}, wire.OutOfRange},
		"a long time to live":         {wire.Publish{TTL: 1 << 63}, wire.OutOfRange},
	} {
		w := newWorld(t)
		n := w.owner(noPolicy)
		var spec control.QueueSpec
		spec.Limits.MessageBytes, spec.Limits.Bytes = limit, 2000
		n.q.spec.Store(&spec)
		p, _ := n.producer()
		if _, err := p.Admit(&c.f, 1<<20); (err == nil) != (c.want == wire.OK) || err != nil && err.Code != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

// oneBodyGroup stores a single body.
type oneBodyGroup struct {
	*inboxGroup
	stored []byte
}

type memoryBody struct {
	raftstore.BodyWriter
	group *oneBodyGroup
	want  int64
}

func (g *oneBodyGroup) NewKeptBody(n int64, _ *raftstore.KeptBody) (raftstore.BodyWriter, error) {
	return &memoryBody{group: g, want: n}, nil
}

func (b *memoryBody) Write(p []byte) (int, error) {
	b.group.stored = append(b.group.stored, p...)
	return len(p), nil
}

func (b *memoryBody) Finish(d segment.Digest) error {
	if s := b.group.stored; int64(len(s)) != b.want || segment.DigestOf(s) != d {
		return errors.New("the length or the digest differs")
	}
	return nil
}

func (*memoryBody) Abort() {}

type storedBody struct{ *bytes.Reader }

func (storedBody) Bytes() []byte   { return nil }
func (storedBody) Close() error    { return nil }
func (b storedBody) Length() int64 { return b.Size() }

func (g *oneBodyGroup) OpenBody(segment.Commit) (raftstore.BodyReader, error) {
	return storedBody{bytes.NewReader(g.stored)}, nil
}

// Headers move a payload across the limits of inline and medium bodies. A reader still gets the payload and its digest.
func TestHeadersAreStoredBeforeThePayload(t *testing.T) {
	t.Parallel()
	some := wire.Headers{{Key: "trace", Value: "abc"}}.Append(nil)
	inline, medium := segment.InlineMax-len(some), segment.MediumMax-len(some)
	for _, headers := range [][]byte{nil, some} {
		for _, size := range []int{0, inline, inline + 1, segment.InlineMax + 1, medium, medium + 1, segment.MediumMax + 1} {
			n := newWorld(t).owner(noPolicy)
			group := &oneBodyGroup{inboxGroup: &n.group}
			n.Attach(group)
			payload := bytes.Repeat([]byte("abcdefg"), size/7+1)[:size]
			f := &wire.Publish{Headers: headers, Body: payload}
			if size > wire.InlineMax {
				f.Large, f.Length, f.Body = true, uint64(size), nil
			}
			item := storeMessage(t, n, group, f, payload)
			c, err := commandOf(&item)
			check(t, err)
			n.q.state.Apply(c, nil)
			m := MessageOf(n.consumer("s", 1).assigned[0])
			gotHeaders, body, err := n.q.OpenMessage(m)
			check(t, err)
			got, err := io.ReadAll(body)
			check(t, errors.Join(err, body.Close()))
			if !bytes.Equal(gotHeaders, headers) || !bytes.Equal(got, payload) || body.Length() != int64(size) {
				t.Errorf("%d+%d bytes came back as %d+%d", len(headers), size, len(gotHeaders), len(got))
			}
			if m.Large != nil && PayloadDigest(m) != segment.DigestOf(payload) {
				t.Errorf("%d+%d bytes: the digest is not that of the payload", len(headers), size)
			}
		}
	}
}

// storeMessage stores a message as a session does, and returns its item as it is applied.
func storeMessage(t *testing.T, n *node, group *oneBodyGroup, f *wire.Publish, payload []byte) (item raftstore.Item) {
	t.Helper()
	p, _ := n.producer()
	if length := StoredLength(f); length <= segment.MediumMax {
		group.stored = slices.Concat(f.Headers, payload)
		if item = p.Item(f, group.stored); item.Medium != segment.IsMedium(length) {
			t.Errorf("%d stored bytes are medium: %v", length, item.Medium)
		}
	} else {
		file, err := p.NewKeptFile(f, nil)
		check(t, err)
		_, err = file.Write(payload)
		check(t, err)
		item, err = file.Finish(segment.DigestOf(payload))
		check(t, err)
	}
	item.Body = segment.Commit{
		Ref: raftstore.BodyRef{Term: 1, Seq: 1}, Length: int64(len(group.stored)), Digest: segment.DigestOf(group.stored),
		Large: item.Large != nil,
	}
	return item
}

// stoppedBody is the file of a group that has stopped on this node.
type stoppedBody struct{ raftstore.BodyWriter }

func (stoppedBody) Write([]byte) (int, error)   { return 0, raftstore.ErrStopped }
func (stoppedBody) Finish(segment.Digest) error { return raftstore.ErrStopped }
func (stoppedBody) Abort()                      {}

type movedStream struct{ ProducerStream }

func (movedStream) ProducerMoved() {}

func (movedStream) Explain(error) (*wire.Error, bool) {
	return &wire.Error{Code: wire.LeaderChanged}, true
}

// The group may stop before the leader term ends. The stream must end all the same, so that a producer with an id sends
// the message again instead of getting a refusal.
func TestFileOfAStoppedGroupEndsTheStream(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(*MessageFile) error{
		"Write":  func(f *MessageFile) error { _, err := f.Write(nil); return err },
		"Finish": func(f *MessageFile) error { _, err := f.Finish(segment.Digest{}); return err },
	} {
		p, _ := newWorld(t).owner(noPolicy).producer()
		p.stream = movedStream{}
		err := use(&MessageFile{producer: p, body: stoppedBody{}})
		if err == nil || Refusal(err).Code != wire.LeaderChanged || !wait.Closed(p.Moved()) {
			t.Errorf("%s returned %v; the stream ends: %v", name, err, wait.Closed(p.Moved()))
		}
	}
}

func TestTickFitsBesideAFullBatch(t *testing.T) {
	t.Parallel()
	longest := queue.Command{Kind: queue.Tick, Time: 1<<64 - 1, Wall: -1 << 63}
	item := raftstore.Item{Command: longest.Append(nil)}
	if BatchBytesMax+item.Size() > raftstore.MaxBatchBytes {
		t.Errorf("a Tick has %d bytes, and %d are left", item.Size(), raftstore.MaxBatchBytes-BatchBytesMax)
	}
}
