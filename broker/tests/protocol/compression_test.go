//go:build full

package protocol_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

func expectCodecs(r *rig.Frames, want ...wire.Codec) {
	r.T.Helper()
	if got := rig.StoredCodecs(&rig.Cluster{Cluster: r.Cluster}, 0, "demo"); !slices.Equal(got, want) {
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
func publishFrame(l *rig.Line, f wire.Publish, body []byte) {
	l.T.Helper()
	if f.Low = 1; len(body) <= wire.InlineMax {
		f.Body = body
		l.Send(&f)
		return
	}
	s, err := l.Conn.OpenUniStreamSync(l.Ctx)
	l.Check(err)
	f.Large, f.Stream, f.Length = true, uint64(s.StreamID()), uint64(len(body))
	l.Send(&f)
	spoiled(fill(s, f.Length, body, segment.DigestOf(body)))
}

// delivered returns the next delivery, and its body as it was sent.
func delivered(l *rig.Line) (wire.Deliver, []byte) {
	l.T.Helper()
	d := *rig.Frame[*wire.Deliver](l)
	if !d.Large {
		return d, bytes.Clone(d.Body)
	}
	s, err := l.Conn.AcceptUniStream(l.Ctx)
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
	for name, codec := range rig.Codecs {
		for _, headers := range []wire.Headers{nil, {{Key: "k", Value: "v"}}} {
			virtual.Run(t, fmt.Sprint(name, "/headers=", len(headers)), func(t *testing.T) {
				testCompressedSizes(t, name, codec, headers)
			})
		}
	}
}

func testCompressedSizes(t *testing.T, name control.Compression, codec wire.Codec, headers wire.Headers) {
	r := rig.NewFrames(t)
	r.MakeQueue("demo", rig.Compressing(name, control.QueueSpec{}))
	encoded := headers.Append(nil)
	var bodies [][]byte
	var want []wire.Codec
	add := func(c wire.Codec, body []byte) { bodies, want = append(bodies, body), append(want, c) }
	add(wire.NoCodec, nil)
	add(wire.NoCodec, rig.JSONBody(compression.SizeMin-1))
	add(codec, rig.JSONBody(compression.SizeMin))
	add(codec, make([]byte, 3<<20)) // large, and inline once it is compressed
	for _, n := range []int{wire.InlineMax, wire.InlineMax + 1, segment.MediumMax, segment.MediumMax + 1} {
		add(codec, rig.JSONBody(n))
		add(wire.NoCodec, rig.RandomBody(n))
		add(codec, rig.CompressingTo(t, codec, n))
		if len(encoded) > 0 {
			add(codec, rig.CompressingTo(t, codec, n-len(encoded)))
		}
	}
	c := r.Client()
	p, plain := r.Producer(c, "demo", client.ProducerOptions{Want: rig.Flushed}), r.DemoProducer(rig.Flushed)
	total := uint64(0)
	for _, body := range bodies {
		r.Publish(p, rig.MessageOf(body, headers))
		total += 2 * uint64(len(encoded)+len(body))
	}
	for i, body := range bodies {
		publishFrame(plain, wire.Publish{Seq: uint64(i + 1), Headers: encoded}, body)
		rig.Frame[*wire.EvidenceFrame](plain)
	}
	bodies, want = slices.Concat(bodies, bodies), slices.Concat(want, want)
	c.Close()
	r.Reopen()
	r.MakeQueue("demo", rig.Compressing(name, control.QueueSpec{}))
	expectCodecs(r, want...)
	if got := r.Live("demo").Bytes; got != total {
		t.Errorf("the queue reports %d bytes, want the original %d", got, total)
	}

	for _, decompresses := range []bool{false, true} {
		l := r.Ask(&wire.OpenConsumer{
			Queue: "demo", Credit: uint64(len(bodies)), Notices: true, Withdraws: true, Decompresses: decompresses,
		})
		rig.Frame[*wire.Subscribed](l)
		l.Admitted()
		for i, body := range bodies {
			wantCodec, wantSent := wire.NoCodec, body
			if decompresses && want[i] != wire.NoCodec {
				wantCodec, wantSent = codec, rig.CompressedForm(t, codec, body)
			}
			d, sent := delivered(l)
			if d.Codec != wantCodec || !bytes.Equal(sent, wantSent) || d.Digest != segment.DigestOf(body) ||
				!bytes.Equal(d.Headers, encoded) {
				t.Fatalf("offset %d, decompresses %v: codec %d and %d bytes", i, decompresses, d.Codec, len(sent))
			}
		}
		r.HangUp()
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
		r := rig.NewFrames(t)
		bodies := [][]byte{
			rig.JSONBody(5000), rig.JSONBody(400_000),
			slices.Concat(rig.JSONBody(1<<20), rig.RandomBody(1<<20)),
		}
		headers := []wire.Headers{nil, {{Key: "k", Value: "v"}}}
		c := r.Client()
		for round, name := range []control.Compression{"s2", "zstd", "none", "s2"} {
			r.MakeQueue("demo", rig.Compressing(name, control.QueueSpec{}))
			p := r.Producer(c, "demo", client.ProducerOptions{ID: "p", Want: rig.Flushed})
			for i := range 2 * len(bodies) {
				m := rig.MessageOf(bodies[i/2], headers[i%2])
				m.Seq, m.Low = uint64(i+1), 1
				if res := r.Publish(p, m); res.Offset != uint64(i) {
					t.Fatalf("round %d: sequence %d has offset %d", round, m.Seq, res.Offset)
				}
			}
			r.Check(p.Close(r.Ctx))
			l := r.Ask(&wire.OpenProducer{Queue: "demo", Producer: "p", Want: rig.Flushed}).Admitted()
			for i := range 2 * len(bodies) {
				f := wire.Publish{Seq: uint64(i + 1), Headers: headers[i%2].Append(nil)}
				publishFrame(l, f, bodies[i/2])
				if rig.Frame[*wire.EvidenceFrame](l).Offset != uint64(i) {
					t.Fatalf("round %d: sequence %d was stored again", round, f.Seq)
				}
				other := bytes.Clone(bodies[i/2])
				other[len(other)-1]++
				publishFrame(l, f, other)
				l.Refused(f.Seq, wire.SequenceConflict)
				f.Headers = headers[1-i%2].Append(nil)
				publishFrame(l, f, bodies[i/2])
				l.Refused(f.Seq, wire.SequenceConflict)
			}
		}
		expectCodecs(r, slices.Repeat([]wire.Codec{wire.S2}, 2*len(bodies))...)
	})
}

// An open producer follows the queue's codec, and each message keeps its own.
func TestChangeOfCodec(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		c, body := r.Client(), rig.JSONBody(5000)
		p := r.Producer(c, "demo", client.ProducerOptions{Want: rig.Flushed})
		for _, name := range []control.Compression{"none", "s2", "zstd", "none"} {
			r.MakeQueue("demo", rig.Compressing(name, control.QueueSpec{}))
			r.Publish(p, client.Message{Bytes: body}) // its answer follows the notice
			r.Publish(p, client.Message{Bytes: body})
		}
		none := wire.NoCodec
		expectCodecs(r, none, none, wire.S2, wire.S2, wire.S2, wire.Zstd, wire.Zstd, none)
		for d := range r.Each(r.Consumer(c, "demo", client.ConsumerOptions{Limit: 8}).Deliveries(r.Ctx)) {
			expectBody(t, d, body)
		}
	})
}

// The Go client compresses, so the node leaves alone what such a client sends as it is.
func TestNodeDoesNotTryAgain(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.MakeQueue("demo", rig.Compressing("zstd", control.QueueSpec{}))
		l := r.Ask(&wire.OpenProducer{Queue: "demo", Want: rig.Flushed, Compresses: true})
		if got := rig.Frame[*wire.Compression](l).Codec; got != wire.Zstd {
			t.Errorf("the node names codec %d", got)
		}
		l.Admitted().Put(1, string(rig.JSONBody(5000)))
		expectCodecs(r, wire.NoCodec)
	})
}

func TestInvalidCompressedBodiesAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.MakeQueue("demo", rig.Compressing("s2", control.QueueSpec{}))
		seq := uint64(0)
		for _, codec := range rig.Codecs {
			for _, body := range [][]byte{
				rig.JSONBody(5000), rig.CompressingTo(t, codec, 100_000),
				rig.CompressingTo(t, codec, 1<<20+1),
			} {
				l, good, n := r.DemoProducer(rig.Flushed), rig.CompressedForm(t, codec, body), uint64(len(body))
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
					publishFrame(l, wire.Publish{Seq: seq, Codec: c.codec, OriginalLength: c.length}, c.body)
					if f := rig.Frame[*wire.Refused](l); f.Code != wire.BodyMismatch ||
						!strings.Contains(f.Detail, "compressed body") {
						t.Errorf("a body of %d bytes that %s: %+v", n, why, f)
					}
				}
				seq++
				publishFrame(l, wire.Publish{Seq: seq, Codec: codec, OriginalLength: n}, good)
				rig.Frame[*wire.EvidenceFrame](l)
			}
		}
		if got, files := r.Live("demo").In, (&rig.Cluster{Cluster: r.Cluster}).BodyFiles(0); got != 6 || files != 2 {
			t.Errorf("%d messages in %d files are stored, want the 6 valid ones in 2", got, files)
		}
	})
}

// A body that the node compresses is still checked against the digest and the length that its client sends.
func TestNodeCompressesOnlyWholeBodies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.MakeQueue("demo", rig.Compressing("s2", control.QueueSpec{}))
		for _, body := range [][]byte{rig.JSONBody(100_000), rig.CompressingTo(t, wire.S2, 2<<20), rig.RandomBody(100_000)} {
			l, n := r.DemoProducer(rig.Flushed), uint64(len(body))
			spoiled(fill(large(l, 1, n), n, body, segment.Digest{1}))
			l.Refused(1, wire.BodyMismatch)
			spoiled(fill(large(l, 2, n), n, body[:n-100], segment.DigestOf(body)))
			l.Refused(2, wire.BodyBroken)
		}
		expectCodecs(r)
	})
}

func TestLimitsCountOriginalBytes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		const limit = 20_000
		spec := control.QueueSpec{
			Limits: control.QueueLimits{MessageBytes: limit, Bytes: 2*limit + 3*control.MessageOverhead},
		}
		r.MakeQueue("demo", rig.Compressing("zstd", spec))
		p := r.Producer(r.Client(), "demo", client.ProducerOptions{Want: rig.Flushed})
		for _, c := range []struct {
			size int
			code wire.Code
		}{{limit + 1, wire.TooLarge}, {1 << 20, wire.TooLarge}, {limit, wire.OK}, {limit, wire.OK}, {2000, wire.QueueFull}} {
			res, err := p.Publish(r.Ctx, rig.MessageOf(make([]byte, c.size), nil))
			if err != nil || (res.Err == nil) != (c.code == wire.OK) || res.Err != nil && res.Err.Code != c.code {
				t.Errorf("%d bytes: %+v, %v", c.size, res, err)
			}
		}
		expectCodecs(r, wire.Zstd, wire.Zstd)
	})
}

// A failed read is the message's result, as without compression, and the producer goes on.
func TestUnreadableBodyForACompressedQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.MakeQueue("demo", rig.Compressing("s2", control.QueueSpec{}))
		p := r.Producer(r.Client(), "demo", client.ProducerOptions{ID: "p", Want: rig.Flushed})
		for _, start := range [][]byte{nil, rig.JSONBody(100_000), rig.CompressingTo(t, wire.S2, 1<<20)} {
			body := io.MultiReader(bytes.NewReader(start), iotest.ErrReader(errors.New("the disk is gone")))
			res, err := p.Publish(r.Ctx, client.Message{Body: body, Length: 2 << 20})
			if err != nil || res.Outcome != client.Refused || res.Err.Code != wire.BodyBroken ||
				!strings.Contains(res.Err.Detail, "the disk is gone") {
				t.Errorf("after %d bytes: %+v, %v", len(start), res, err)
			}
		}
		r.Publish(p, rig.MessageOf(rig.JSONBody(100_000), nil))
		expectCodecs(r, wire.S2)
	})
}
