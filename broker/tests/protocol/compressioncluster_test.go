//go:build full

package protocol_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin/httpmsg"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/session"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

func expectConsumed(r *rig.Cluster, c *client.Client, queue string, bodies [][]byte) {
	r.T.Helper()
	k := r.Consumer(c, queue, client.ConsumerOptions{Subscription: "s"})
	defer k.Close()
	left := slices.Clone(bodies)
	for d := range r.Each(k.Deliveries(r.Ctx)) {
		got := r.Body(d)
		if !slices.ContainsFunc(bodies, func(b []byte) bool { return bytes.Equal(b, got) }) {
			r.T.Fatalf("offset %d has %d bytes that nobody published", d.Offset, len(got))
		}
		r.Check(d.Accept(r.Ctx))
		if left = slices.DeleteFunc(left, func(b []byte) bool { return bytes.Equal(b, got) }); len(left) == 0 {
			return
		}
	}
}

// Compressed messages are replicated as they are, pass a forwarding node, and reach a replica through a snapshot.
func TestCompressedMessagesInACluster(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.SmallSegments)
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.Compressing("zstd", control.QueueSpec{}))
		o := r.ClientOptions()
		o.Addrs, o.Single = []string{r.NonLeader("q")}, true
		forwarded, bodies := r.Dial(o), rig.BodyForEachPath(t, wire.Zstd)
		p := r.Producer(forwarded, "q", client.ProducerOptions{ID: "p", Want: rig.Flushed})
		for _, body := range bodies {
			m := rig.MessageOf(body, wire.Headers{{Key: "k", Value: "v"}})
			m.Delay = time.Millisecond
			r.Publish(p, m)
		}
		r.Check(p.Close(r.Ctx))
		r.Until("the delays have ended", func() bool { return r.Live("q").Ready == uint64(len(bodies)) })
		k := r.Consumer(forwarded, "q", client.ConsumerOptions{Limit: uint64(len(bodies))})
		for d := range r.Each(k.Deliveries(r.Ctx)) {
			expectBody(t, d, bodies[d.Offset])
		}
		k.Close()
		forwarded.Close()

		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.AwaitCodecs("q", wire.Zstd, wire.Zstd, wire.Zstd)
		r.StopAll()
		r.StartAll()
		r.AwaitCodecs("q", wire.Zstd, wire.Zstd, wire.Zstd)
		r.Stop(r.Leads("q"))
		expectConsumed(r, r.Client(), "q", bodies)
	})
}

// Each message of a producer with an id is stored once while the leader and the codec change.
func TestCompressingProducerFollowsTheLeader(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		m.Spec.Compression = "s2"
		m.Apply()
		c, bodies := m.Client(), append(rig.BodyForEachPath(t, wire.S2), rig.JSONBody(200_000), rig.RandomBody(100_000))
		p := m.Producer(c, "q", client.ProducerOptions{ID: "p", Want: rig.Flushed, Patience: inprocess.Timeout, Window: 8})
		stop, sent := make(chan struct{}), make(chan int)
		go func() {
			n := 0
			defer func() { sent <- n }()
			for ; n < tier.Size(t, 6, 100); n++ {
				select {
				case <-stop:
					return
				case <-time.After(10 * time.Millisecond):
				}
				err := p.Send(m.Ctx, rig.MessageOf(bodies[n%len(bodies)], nil), func(res client.Result) {
					if res.Outcome != client.OK {
						t.Errorf("%+v", res)
					}
				})
				if err != nil {
					t.Error(err)
				}
			}
		}()
		for _, name := range []control.Compression{"zstd", "", "s2"} {
			m.Spec.Compression = name
			m.Transfer()
		}
		close(stop)
		n, seen := <-sent, make(map[uint64]bool)
		m.Check(p.Close(m.Ctx))
		_, next := m.Take(c, client.ConsumerOptions{})
		for range n {
			d := next()
			expectBody(t, d, bodies[int(d.Seq-1)%len(bodies)])
			seen[d.Seq] = true
			m.Check(d.Accept(m.Ctx))
		}
		if m.AwaitAccepted(n); len(seen) != n || m.Counts().In != uint64(n) {
			t.Errorf("%d messages were sent, %d stored and %d delivered", n, m.Counts().In, len(seen))
		}
	})
}

func TestCompressedBodyContinuesUnderTheNextLeader(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		m.Spec.Compression = "s2"
		m.Apply()
		body, c := rig.JSONBody(16<<20), m.Client() // more than a stream's window after compression
		_, err := c.Publish(m.Ctx, "q", body)
		m.Check(err)
		m.AwaitCodecs("q", wire.S2)
		_, next := m.Take(c, client.ConsumerOptions{})
		d, got := next(), make([]byte, 100_000)
		_, err = io.ReadFull(d.Body(), got)
		m.Check(err)
		m.Transfer()
		if rest, err := io.ReadAll(d.Body()); err != nil || !bytes.Equal(append(got, rest...), body) {
			t.Fatalf("read %d more bytes: %v", len(rest), err)
		}
		m.Check(d.Accept(m.Ctx))
		m.AwaitAccepted(1)
	})
}

func TestCompressionOverHTTP(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("q", rig.Compressing("zstd", control.QueueSpec{}))
		u := r.Keyless(0)
		for _, n := range []int{5000, wire.InlineMax + 1, 3 << 20} {
			body := string(rig.JSONBody(n))
			u.Post(rig.OnQ, body)
			r.AwaitCodecs("q", wire.Zstd)
			peeked, got := u.Get(fmt.Sprint(rig.OnQ, "?maxBodyBytes=", n)).Messages[0], u.Post(rig.ReceiveNow, "").Messages[0]
			for _, m := range []httpmsg.Message{peeked, got} {
				text, want := m.Body, body
				if text == nil {
					text, want = m.BodyBase64, base64.StdEncoding.EncodeToString([]byte(body))
				}
				if m.Size != int64(n) || *text != want {
					t.Errorf("a message of %d bytes is not the one of %d that was published", m.Size, n)
				}
			}
			u.Post(rig.SettleOnQ, rig.Settlement(got.Receipt, "accept", ""))
		}
	})
}

func TestConnectorsOfACompressedQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		files := t.TempDir()
		r := rig.NewCluster(t, 1, func(c *broker.Config) { c.Connectors = files })
		r.AwaitNewestVersion()
		lines := slices.Concat(rig.JSONBody(5000), []byte("\nshort\n"), rig.JSONBody(60_000), []byte("\n"))
		r.Check(os.WriteFile(filepath.Join(files, "in"), lines, 0o600))
		r.MakeQueue("q", rig.Compressing("s2", control.QueueSpec{}))
		r.Connect("in", control.ConnectorSpec{
			Protocol: "file", Direction: "source", Address: "in", Queue: "q", Evidence: "stored:flushed", Loss: "none",
		})
		r.AwaitCodecs("q", wire.S2, wire.NoCodec, wire.S2)
		large := rig.JSONBody(2 << 20)
		r.PublishOne(r.Client(), "q", "p", large)
		r.Connect("out", control.ConnectorSpec{
			Protocol: "file", Direction: "sink", Address: "out", Queue: "q", Evidence: "flushed", Loss: "duplicates",
		})
		r.Until("all lines have come out", func() bool {
			b, err := os.ReadFile(filepath.Join(files, "out"))
			return err == nil && rig.First(string(b)) == string(lines)+string(large)+"\n"
		})
	})
}

// The scrubber finds damage in compressed bodies, and the replica gets them back from the others.
func TestDamagedCompressedBodiesAreRepaired(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, func(c *broker.Config) { c.ScrubEvery = 300 * time.Millisecond })
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.Compressing("s2", control.QueueSpec{Replicas: 3}))
		c, bodies := r.Client(), rig.BodyForEachPath(t, wire.S2)
		p := r.Producer(c, "q", client.ProducerOptions{ID: "p", Want: wire.Replicated(3, wire.Flushed)})
		for _, body := range bodies {
			r.Publish(p, rig.MessageOf(body, nil))
		}
		damaged := (r.Leads("q") + 1) % 3
		var intact []byte
		var file string // of the last body
		for _, body := range bodies {
			form := rig.CompressedForm(t, wire.S2, body)
			intact = form[len(form)-32:][:24]
			file = r.Flip(damaged, string(intact))
		}
		r.Until("all are repaired", func() bool {
			content, _ := os.ReadFile(file) // it is missing while it is replaced
			s := r.Nodes[damaged].Counters().Scrub
			return bytes.Contains(content, intact) && s.Found >= 2 && s.Open == 0 && s.Mended == s.Found
		})
		r.LedBy("q", damaged)
		expectConsumed(r, c, "q", bodies)
	})
}

func TestDamagedCompressedBodyOfTheOnlyReplica(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1)
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.Compressing("zstd", control.QueueSpec{}))
		bodies := rig.BodyForEachPath(t, wire.Zstd)
		r.PublishOne(r.Client(), "q", "p", bodies[2])
		form := rig.CompressedForm(t, wire.Zstd, bodies[2])
		r.Flip(0, string(form[len(form)-32:][:24]))
		c := r.Client()
		k := r.Consumer(c, "q", client.ConsumerOptions{Limit: 1})
		for _, deliveries := range []iter.Seq2[*client.Delivery, error]{
			k.Deliveries(r.Ctx), c.Peek(r.Ctx, "q", client.PeekOptions{}),
		} {
			for d := range r.Each(deliveries) {
				_, err := io.ReadAll(d.Body())
				if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.BodyDamaged {
					t.Errorf("the damaged body: %v", err)
				}
			}
		}
	})
}

// Peeks that do not read use up a connection's memory for medium bodies. The node decompresses for further ones too.
func TestDecompressionBeyondTheMemoryLimit(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1)
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.Compressing("s2", control.QueueSpec{}))
		c, body := r.Client(), slices.Concat(make([]byte, 3<<20), rig.CompressingTo(t, wire.S2, segment.MediumMax-5000))
		if r.PublishOne(c, "q", "p", body); r.BodyFiles(0) > 0 {
			t.Fatal("the body is not medium")
		}
		var held []*client.Delivery
		for range session.ConnectionMediumMax/segment.MediumMax + 2 {
			next, stop := iter.Pull2(c.Peek(r.Ctx, "q", client.PeekOptions{}))
			defer stop()
			d, err, _ := next()
			r.Check(err)
			held = append(held, d)
		}
		expectBody(t, held[len(held)-1], body)
	})
}
