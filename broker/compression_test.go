package broker_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/protocol/compression"
	"weida/internal/testbed/tier"
	"weida/internal/testbed/virtual"
	"weida/segment"
)

var codecs = map[control.Compression]wire.Codec{control.CompressionS2: wire.S2, control.CompressionZstd: wire.Zstd}

// jsonBody returns n bytes that both codecs shrink to less than half.
func jsonBody(n int) []byte {
	var b []byte
	for r := rand.New(rand.NewPCG(uint64(n), 0)); len(b) < n; {
		b = fmt.Appendf(b, `{"id":%d,"status":"shipped","customer":{"name":"user%d","country":"DE"}},`,
			r.Uint32(), r.IntN(1000))
	}
	return b[:n]
}

func randomBody(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func compressedForm(t *testing.T, codec wire.Codec, body []byte) []byte {
	t.Helper()
	b, err := compression.Compress(t.Context(), codec,
		compression.Source{Body: bytes.NewReader(body), Length: int64(len(body))})
	must(t, err)
	out, err := io.ReadAll(b)
	must(t, err)
	return out
}

// compressingTo returns a body whose compressed form has exactly n bytes.
func compressingTo(t *testing.T, codec wire.Codec, n int) []byte {
	t.Helper()
	for size, tries := n, 0; tries < 10; tries++ {
		body := slices.Concat(make([]byte, compression.BlockSize), randomBody(size))
		excess := len(compressedForm(t, codec, body)) - n
		if excess == 0 {
			return body
		}
		size -= excess
	}
	t.Fatalf("no body compresses to %d bytes", n)
	return nil
}

func compressing(c control.Compression, spec control.QueueSpec) control.QueueSpec {
	spec.Compression = c
	return spec
}

func messageOf(body []byte, headers wire.Headers) client.Message {
	return client.Message{Body: bytes.NewReader(body), Length: int64(len(body)), Headers: headers}
}

// storedCodecs returns the codec of each message that a node's replica holds.
func storedCodecs(r *clusterRig, node int, queue string) (list []wire.Codec) {
	found, _, _ := broker.ReplicaOf(r.Nodes[node], queue).Peek(0, 1<<20)
	for _, m := range found {
		list = append(list, wire.Codec(m.Codec))
	}
	return list
}

func (r *rig) expectCodecs(want ...wire.Codec) {
	r.T.Helper()
	if got := storedCodecs(&clusterRig{r.Cluster}, 0, "demo"); !slices.Equal(got, want) {
		r.T.Fatalf("the messages have the codecs %v, want %v", got, want)
	}
}

func expectBody(t *testing.T, d *client.Delivery, want []byte) {
	t.Helper()
	got, err := io.ReadAll(d.Body())
	if err != nil || !bytes.Equal(got, want) || d.Length != int64(len(want)) || d.Digest != segment.DigestOf(want) {
		t.Fatalf("offset %d: read %d of %d bytes, want %d: %v", d.Offset, len(got), d.Length, len(want), err)
	}
}

// publishFrame sends a message with a body of any size, as a client without the Go library would.
func (l *line) publishFrame(f wire.Publish, body []byte) {
	l.T.Helper()
	if f.Low = 1; len(body) <= wire.InlineMax {
		f.Body = body
		l.send(&f)
		return
	}
	s, err := l.conn.OpenUniStreamSync(l.Ctx)
	l.Check(err)
	f.Large, f.Stream, f.Length = true, uint64(s.StreamID()), uint64(len(body))
	l.send(&f)
	spoiled(fill(s, f.Length, body, segment.DigestOf(body)))
}

// delivered returns the next delivery, and its body as it was sent.
func (l *line) delivered() (wire.Deliver, []byte) {
	l.T.Helper()
	d := *frame[*wire.Deliver](l)
	if !d.Large {
		return d, bytes.Clone(d.Body)
	}
	s, err := l.conn.AcceptUniStream(l.Ctx)
	l.Check(err)
	defer s.ReleaseStreamCredit()
	all, err := io.ReadAll(s)
	l.Check(err)
	body, hasHead := bytes.CutPrefix(all, wire.Append(nil, &wire.BodyHead{Length: d.Length}))
	body, hasDigest := bytes.CutSuffix(body, d.Digest[:])
	if !hasHead || !hasDigest || uint64(len(body)) != d.Length || d.Length <= wire.InlineMax {
		l.T.Fatalf("offset %d: a stream of %d bytes for a body of %d", d.Offset, len(all), d.Length)
	}
	return d, body
}

// Bodies around each threshold, before and after compression, reach every kind of reader from both kinds of producer.
func TestCompressedBodySizes(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	for name, codec := range codecs {
		for _, headers := range []wire.Headers{nil, {{Key: "k", Value: "v"}}} {
			virtual.Run(t, fmt.Sprint(name, "/headers=", len(headers)), func(t *testing.T) {
				testCompressedSizes(t, name, codec, headers)
			})
		}
	}
}

func testCompressedSizes(t *testing.T, name control.Compression, codec wire.Codec, headers wire.Headers) {
	r := newRig(t)
	r.MakeQueue("demo", compressing(name, control.QueueSpec{}))
	encoded := headers.Append(nil)
	var bodies [][]byte
	var want []wire.Codec
	add := func(c wire.Codec, body []byte) { bodies, want = append(bodies, body), append(want, c) }
	add(wire.NoCodec, nil)
	add(wire.NoCodec, jsonBody(compression.SizeMin-1))
	add(codec, jsonBody(compression.SizeMin))
	add(codec, make([]byte, 3<<20)) // large, and inline once it is compressed
	for _, n := range []int{wire.InlineMax, wire.InlineMax + 1, segment.MediumMax, segment.MediumMax + 1} {
		add(codec, jsonBody(n))
		add(wire.NoCodec, randomBody(n))
		add(codec, compressingTo(t, codec, n))
		if len(encoded) > 0 {
			add(codec, compressingTo(t, codec, n-len(encoded)))
		}
	}
	c := r.Client()
	p, plain := r.Producer(c, "demo", client.ProducerOptions{Want: flushed}), r.producer(flushed)
	total := uint64(0)
	for _, body := range bodies {
		r.Publish(p, messageOf(body, headers))
		total += 2 * uint64(len(encoded)+len(body))
	}
	for i, body := range bodies {
		plain.publishFrame(wire.Publish{Seq: uint64(i + 1), Headers: encoded}, body)
		frame[*wire.EvidenceFrame](plain)
	}
	bodies, want = slices.Concat(bodies, bodies), slices.Concat(want, want)
	c.Close()
	r.restart()
	r.MakeQueue("demo", compressing(name, control.QueueSpec{}))
	r.expectCodecs(want...)
	if got := r.Live("demo").Bytes; got != total {
		t.Errorf("the queue reports %d bytes, want the original %d", got, total)
	}

	for _, decompresses := range []bool{false, true} {
		l := r.ask(&wire.OpenConsumer{
			Queue: "demo", Credit: uint64(len(bodies)), Notices: true, Withdraws: true, Decompresses: decompresses,
		})
		frame[*wire.Subscribed](l)
		l.admitted()
		for i, body := range bodies {
			wantCodec, wantSent := wire.NoCodec, body
			if decompresses && want[i] != wire.NoCodec {
				wantCodec, wantSent = codec, compressedForm(t, codec, body)
			}
			d, sent := l.delivered()
			if d.Codec != wantCodec || !bytes.Equal(sent, wantSent) || d.Digest != segment.DigestOf(body) ||
				!bytes.Equal(d.Headers, encoded) {
				t.Fatalf("offset %d, decompresses %v: codec %d and %d bytes", i, decompresses, d.Codec, len(sent))
			}
		}
		r.hangUp()
		r.Until("the deliveries return", func() bool { return r.Live("demo").Ready == uint64(len(bodies)) })
	}
	c, read := r.Client(), 0
	check := func(d *client.Delivery) {
		if expectBody(t, d, bodies[d.Offset]); !slices.Equal(d.Headers, headers) {
			t.Errorf("offset %d has the headers %v", d.Offset, d.Headers)
		}
		read++
	}
	for d := range r.Each(c.Peek(r.Ctx, "demo", client.PeekOptions{})) {
		check(d)
	}
	half := len(bodies) / 2
	for d := range r.Each(r.Consumer(c, "demo", client.ConsumerOptions{Limit: uint64(half)}).Deliveries(r.Ctx)) {
		check(d)
		r.Check(d.Accept(r.Ctx))
	}
	for d := range r.Each(c.Receive(r.Ctx, "demo", client.ReceiveOptions{Max: half})) {
		check(d)
	}
	if read != 2*len(bodies) {
		t.Errorf("%d bodies were read, want %d", read, 2*len(bodies))
	}
}

// A retry is a duplicate whoever compresses it with whichever codec, and another body is a conflict.
func TestRetryAfterAChangeOfCodec(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		bodies := [][]byte{jsonBody(5000), jsonBody(400_000), slices.Concat(jsonBody(1<<20), randomBody(1<<20))}
		headers := []wire.Headers{nil, {{Key: "k", Value: "v"}}}
		c := r.Client()
		for round, name := range []control.Compression{"s2", "zstd", "none", "s2"} {
			r.MakeQueue("demo", compressing(name, control.QueueSpec{}))
			p := r.Producer(c, "demo", client.ProducerOptions{ID: "p", Want: flushed})
			for i := range 2 * len(bodies) {
				m := messageOf(bodies[i/2], headers[i%2])
				m.Seq, m.Low = uint64(i+1), 1
				if res := r.Publish(p, m); res.Offset != uint64(i) {
					t.Fatalf("round %d: sequence %d has offset %d", round, m.Seq, res.Offset)
				}
			}
			r.Check(p.Close(r.Ctx))
			l := r.ask(&wire.OpenProducer{Queue: "demo", Producer: "p", Want: flushed}).admitted()
			for i := range 2 * len(bodies) {
				f := wire.Publish{Seq: uint64(i + 1), Headers: headers[i%2].Append(nil)}
				if l.publishFrame(f, bodies[i/2]); frame[*wire.EvidenceFrame](l).Offset != uint64(i) {
					t.Fatalf("round %d: sequence %d was stored again", round, f.Seq)
				}
				other := bytes.Clone(bodies[i/2])
				other[len(other)-1]++
				l.publishFrame(f, other)
				l.refused(f.Seq, wire.SequenceConflict)
				f.Headers = headers[1-i%2].Append(nil)
				l.publishFrame(f, bodies[i/2])
				l.refused(f.Seq, wire.SequenceConflict)
			}
		}
		r.expectCodecs(slices.Repeat([]wire.Codec{wire.S2}, 2*len(bodies))...)
	})
}

// An open producer follows the queue's codec, and each message keeps its own.
func TestChangeOfCodec(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		c, body := r.Client(), jsonBody(5000)
		p := r.Producer(c, "demo", client.ProducerOptions{Want: flushed})
		for _, name := range []control.Compression{"none", "s2", "zstd", "none"} {
			r.MakeQueue("demo", compressing(name, control.QueueSpec{}))
			r.Publish(p, client.Message{Bytes: body}) // its answer follows the notice
			r.Publish(p, client.Message{Bytes: body})
		}
		none := wire.NoCodec
		r.expectCodecs(none, none, wire.S2, wire.S2, wire.S2, wire.Zstd, wire.Zstd, none)
		for d := range r.Each(r.Consumer(c, "demo", client.ConsumerOptions{Limit: 8}).Deliveries(r.Ctx)) {
			expectBody(t, d, body)
		}
	})
}

// The Go client compresses, so the node leaves alone what such a client sends as it is.
func TestNodeDoesNotTryAgain(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.MakeQueue("demo", compressing("zstd", control.QueueSpec{}))
		l := r.ask(&wire.OpenProducer{Queue: "demo", Want: flushed, Compresses: true})
		if got := frame[*wire.Compression](l).Codec; got != wire.Zstd {
			t.Errorf("the node names codec %d", got)
		}
		l.admitted().put(1, string(jsonBody(5000)))
		r.expectCodecs(wire.NoCodec)
	})
}

func TestInvalidCompressedBodiesAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.MakeQueue("demo", compressing("s2", control.QueueSpec{}))
		seq := uint64(0)
		for _, codec := range codecs {
			for _, body := range [][]byte{jsonBody(5000), compressingTo(t, codec, 100_000), compressingTo(t, codec, 1<<20+1)} {
				l, good, n := r.producer(flushed), compressedForm(t, codec, body), uint64(len(body))
				flipped := bytes.Clone(good)
				flipped[len(good)-20] ^= 1
				for why, c := range map[string]struct {
					body   []byte
					length uint64
					codec  wire.Codec
				}{
					"expands beyond its size": {good, n - 1, codec},
					"is short":                {good, n + 1, codec},
					"is cut":                  {good[:len(good)-1], n, codec},
					"is damaged":              {flipped, n, codec},
					"has the other codec":     {good, n, wire.S2 + wire.Zstd - codec},
					"saves nothing":           {good, uint64(len(good)), codec},
				} {
					seq++
					l.publishFrame(wire.Publish{Seq: seq, Codec: c.codec, OriginalLength: c.length}, c.body)
					if f := frame[*wire.Refused](l); f.Code != wire.BodyMismatch || !strings.Contains(f.Detail, "compressed body") {
						t.Errorf("a body of %d bytes that %s: %+v", n, why, f)
					}
				}
				seq++
				l.publishFrame(wire.Publish{Seq: seq, Codec: codec, OriginalLength: n}, good)
				frame[*wire.EvidenceFrame](l)
			}
		}
		if got, files := r.Live("demo").In, (&clusterRig{r.Cluster}).bodyFiles(0); got != 6 || files != 2 {
			t.Errorf("%d messages in %d files are stored, want the 6 valid ones in 2", got, files)
		}
	})
}

// A body that the node compresses is still checked against the digest and the length that its client sends.
func TestNodeCompressesOnlyWholeBodies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.MakeQueue("demo", compressing("s2", control.QueueSpec{}))
		for _, body := range [][]byte{jsonBody(100_000), compressingTo(t, wire.S2, 2<<20), randomBody(100_000)} {
			l, n := r.producer(flushed), uint64(len(body))
			spoiled(fill(l.large(1, n), n, body, segment.Digest{1}))
			l.refused(1, wire.BodyMismatch)
			spoiled(fill(l.large(2, n), n, body[:n-100], segment.DigestOf(body)))
			l.refused(2, wire.BodyBroken)
		}
		r.expectCodecs()
	})
}

func TestLimitsCountOriginalBytes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		const limit = 20_000
		spec := control.QueueSpec{
			Limits: control.QueueLimits{MessageBytes: limit, Bytes: 2*limit + 3*control.MessageOverhead},
		}
		r.MakeQueue("demo", compressing("zstd", spec))
		p := r.Producer(r.Client(), "demo", client.ProducerOptions{Want: flushed})
		for _, c := range []struct {
			size int
			code wire.Code
		}{{limit + 1, wire.TooLarge}, {1 << 20, wire.TooLarge}, {limit, wire.OK}, {limit, wire.OK}, {2000, wire.QueueFull}} {
			res, err := p.Publish(r.Ctx, messageOf(make([]byte, c.size), nil))
			if err != nil || (res.Err == nil) != (c.code == wire.OK) || res.Err != nil && res.Err.Code != c.code {
				t.Errorf("%d bytes: %+v, %v", c.size, res, err)
			}
		}
		r.expectCodecs(wire.Zstd, wire.Zstd)
	})
}

// A failed read is the message's result, as without compression, and the producer goes on.
func TestUnreadableBodyForACompressedQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.MakeQueue("demo", compressing("s2", control.QueueSpec{}))
		p := r.Producer(r.Client(), "demo", client.ProducerOptions{ID: "p", Want: flushed})
		for _, start := range [][]byte{nil, jsonBody(100_000), compressingTo(t, wire.S2, 1<<20)} {
			body := io.MultiReader(bytes.NewReader(start), iotest.ErrReader(errors.New("the disk is gone")))
			res, err := p.Publish(r.Ctx, client.Message{Body: body, Length: 2 << 20})
			if err != nil || res.Outcome != client.Refused || res.Err.Code != wire.BodyBroken ||
				!strings.Contains(res.Err.Detail, "the disk is gone") {
				t.Errorf("after %d bytes: %+v, %v", len(start), res, err)
			}
		}
		r.Publish(p, messageOf(jsonBody(100_000), nil))
		r.expectCodecs(wire.S2)
	})
}
