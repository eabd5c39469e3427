package broker_test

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
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/session"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/tier"
	"weida/internal/testbed/virtual"
	"weida/segment"
)

// bodyForEachPath returns bodies that are inline, medium and large once they are compressed.
func bodyForEachPath(t *testing.T, codec wire.Codec) [][]byte {
	return [][]byte{jsonBody(5000), compressingTo(t, codec, 100_000), compressingTo(t, codec, segment.MediumMax+1)}
}

// awaitCodecs waits until every running replica of a queue holds messages with these codecs.
func (r *clusterRig) awaitCodecs(queue string, want ...wire.Codec) {
	r.T.Helper()
	for i, n := range r.Nodes {
		r.Until(fmt.Sprintf("node %d has the codecs %v", i+1, want), func() bool {
			return n == nil || broker.ReplicaOf(n, queue) != nil && slices.Equal(storedCodecs(r, i, queue), want)
		})
	}
}

func (r *clusterRig) expectConsumed(c *client.Client, queue string, bodies [][]byte) {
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

func TestCompressionNeedsEveryMember(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 3, only("n3", atVersion(control.WrittenVersion)))
		r.MakeQueue("q", on("n1"))
		spec := compressing("s2", on("n1"))
		res, _ := r.Mutate(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "q", Queue: &spec})
		if res.Err == nil || !strings.Contains(res.Err.Message, "spec.compression needs cluster version 7") {
			t.Errorf("the spec: %v", res.Err)
		}
		body := jsonBody(5000)
		l := (&rig{Cluster: r.Cluster}).ask(&wire.OpenProducer{Queue: "q", Want: flushed, Compresses: true}).admitted()
		l.publishFrame(wire.Publish{Seq: 1, Codec: wire.S2, OriginalLength: 5000}, compressedForm(t, wire.S2, body))
		l.refused(1, wire.NeedsUpgrade)
	})
}

// Compressed messages are replicated as they are, pass a forwarding node, and reach a replica through a snapshot.
func TestCompressedMessagesInACluster(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 3, broker.SmallSegments)
		r.awaitNewestVersion()
		r.MakeQueue("q", compressing("zstd", control.QueueSpec{}))
		o := r.ClientOptions()
		o.Addrs, o.Single = []string{r.nonLeader("q")}, true
		forwarded, bodies := r.Dial(o), bodyForEachPath(t, wire.Zstd)
		p := r.Producer(forwarded, "q", client.ProducerOptions{ID: "p", Want: flushed})
		for _, body := range bodies {
			m := messageOf(body, wire.Headers{{Key: "k", Value: "v"}})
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
		r.awaitCodecs("q", wire.Zstd, wire.Zstd, wire.Zstd)
		r.StopAll()
		r.StartAll()
		r.awaitCodecs("q", wire.Zstd, wire.Zstd, wire.Zstd)
		r.Stop(r.leads("q"))
		r.expectConsumed(r.Client(), "q", bodies)
	})
}

// Each message of a producer with an id is stored once while the leader and the codec change.
func TestCompressingProducerFollowsTheLeader(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := newMaintained(t, 3)
		m.spec.Compression = "s2"
		m.apply()
		c, bodies := m.Client(), append(bodyForEachPath(t, wire.S2), jsonBody(200_000), randomBody(100_000))
		p := m.Producer(c, "q", client.ProducerOptions{ID: "p", Want: flushed, Patience: inprocess.Timeout, Window: 8})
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
				err := p.Send(m.Ctx, messageOf(bodies[n%len(bodies)], nil), func(res client.Result) {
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
			m.spec.Compression = name
			m.transfer()
		}
		close(stop)
		n, seen := <-sent, make(map[uint64]bool)
		m.Check(p.Close(m.Ctx))
		_, next := m.take(c, client.ConsumerOptions{})
		for range n {
			d := next()
			expectBody(t, d, bodies[int(d.Seq-1)%len(bodies)])
			seen[d.Seq] = true
			m.Check(d.Accept(m.Ctx))
		}
		if m.awaitAccepted(n); len(seen) != n || m.counts().In != uint64(n) {
			t.Errorf("%d messages were sent, %d stored and %d delivered", n, m.counts().In, len(seen))
		}
	})
}

func TestCompressedBodyContinuesUnderTheNextLeader(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := newMaintained(t, 3)
		m.spec.Compression = "s2"
		m.apply()
		body, c := jsonBody(16<<20), m.Client() // more than a stream's window after compression
		_, err := c.Publish(m.Ctx, "q", body)
		m.Check(err)
		m.awaitCodecs("q", wire.S2)
		_, next := m.take(c, client.ConsumerOptions{})
		d, got := next(), make([]byte, 100_000)
		_, err = io.ReadFull(d.Body(), got)
		m.Check(err)
		m.transfer()
		if rest, err := io.ReadAll(d.Body()); err != nil || !bytes.Equal(append(got, rest...), body) {
			t.Fatalf("read %d more bytes: %v", len(rest), err)
		}
		m.Check(d.Accept(m.Ctx))
		m.awaitAccepted(1)
	})
}

func TestDeadLettersBetweenCodecs(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newMoveRig(t, 1)
		headers, bodies := wire.Headers{{Key: "k", Value: "v"}}, bodyForEachPath(t, wire.S2)
		for _, pair := range [][2]control.Compression{{"s2", "zstd"}, {"zstd", "none"}, {"none", "s2"}} {
			source, target := string("from-"+pair[0]), string("to-"+pair[1])
			r.MakeQueue(target, compressing(pair[1], control.QueueSpec{}))
			r.MakeQueue(source, dyingTo(target, compressing(pair[0], control.QueueSpec{})))
			r.send(source, headers, bodies...)
			r.awaitMoved(source, len(bodies))
			r.holds(target, headers, bodies)
			r.awaitCodecs(target, slices.Repeat([]wire.Codec{codecs[pair[1]]}, len(bodies))...)
			r.Until("the redrive is done", func() bool {
				res, err := r.Admin(0).Redrive(r.Ctx, target, adminclient.RedriveOptions{})
				r.Check(err)
				return res.Done
			})
			r.holds(source, headers, bodies)
			r.awaitCodecs(source, slices.Repeat([]wire.Codec{codecs[pair[0]]}, len(bodies))...)
		}
	})
}

func TestCompressionOverHTTP(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		r.MakeQueue("q", compressing("zstd", control.QueueSpec{}))
		u := r.keyless(0)
		for _, n := range []int{5000, wire.InlineMax + 1, 3 << 20} {
			body := string(jsonBody(n))
			u.post(onQ, body)
			r.awaitCodecs("q", wire.Zstd)
			peeked, got := u.get(fmt.Sprint(onQ, "?maxBodyBytes=", n)).Messages[0], u.post(receiveNow, "").Messages[0]
			for _, m := range []admin.Message{peeked, got} {
				text, want := m.Body, body
				if text == nil {
					text, want = m.BodyBase64, base64.StdEncoding.EncodeToString([]byte(body))
				}
				if m.Size != int64(n) || *text != want {
					t.Errorf("a message of %d bytes is not the one of %d that was published", m.Size, n)
				}
			}
			u.post(settleOnQ, settlement(got.Receipt, "accept", ""))
		}
	})
}

func TestConnectorsOfACompressedQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		files := t.TempDir()
		r := newCluster(t, 1, func(c *broker.Config) { c.Connectors = files })
		r.awaitNewestVersion()
		lines := slices.Concat(jsonBody(5000), []byte("\nshort\n"), jsonBody(60_000), []byte("\n"))
		r.Check(os.WriteFile(filepath.Join(files, "in"), lines, 0o600))
		r.MakeQueue("q", compressing("s2", control.QueueSpec{}))
		r.connect("in", control.ConnectorSpec{
			Protocol: "file", Direction: "source", Address: "in", Queue: "q", Evidence: "stored:flushed", Loss: "none",
		})
		r.awaitCodecs("q", wire.S2, wire.NoCodec, wire.S2)
		large := jsonBody(2 << 20)
		r.publishOne(r.Client(), "q", "p", large)
		r.connect("out", control.ConnectorSpec{
			Protocol: "file", Direction: "sink", Address: "out", Queue: "q", Evidence: "flushed", Loss: "duplicates",
		})
		r.Until("all lines have come out", func() bool {
			b, err := os.ReadFile(filepath.Join(files, "out"))
			return err == nil && first(string(b)) == string(lines)+string(large)+"\n"
		})
	})
}

// The scrubber finds damage in compressed bodies, and the replica gets them back from the others.
func TestDamagedCompressedBodiesAreRepaired(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 3, func(c *broker.Config) { c.ScrubEvery = 300 * time.Millisecond })
		r.awaitNewestVersion()
		r.MakeQueue("q", compressing("s2", control.QueueSpec{Replicas: 3}))
		c, bodies := r.Client(), bodyForEachPath(t, wire.S2)
		p := r.Producer(c, "q", client.ProducerOptions{ID: "p", Want: wire.Replicated(3, wire.Flushed)})
		for _, body := range bodies {
			r.Publish(p, messageOf(body, nil))
		}
		damaged := (r.leads("q") + 1) % 3
		var intact []byte
		var file string // of the last body
		for _, body := range bodies {
			form := compressedForm(t, wire.S2, body)
			intact = form[len(form)-32:][:24]
			file = r.flip(damaged, string(intact))
		}
		r.Until("all are repaired", func() bool {
			content, _ := os.ReadFile(file) // it is missing while it is replaced
			s := r.Nodes[damaged].Counters().Scrub
			return bytes.Contains(content, intact) && s.Found >= 2 && s.Open == 0 && s.Mended == s.Found
		})
		r.ledBy("q", damaged)
		r.expectConsumed(c, "q", bodies)
	})
}

func TestDamagedCompressedBodyOfTheOnlyReplica(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 1)
		r.awaitNewestVersion()
		r.MakeQueue("q", compressing("zstd", control.QueueSpec{}))
		bodies := bodyForEachPath(t, wire.Zstd)
		r.publishOne(r.Client(), "q", "p", bodies[2])
		form := compressedForm(t, wire.Zstd, bodies[2])
		r.flip(0, string(form[len(form)-32:][:24]))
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
		r := newCluster(t, 1)
		r.awaitNewestVersion()
		r.MakeQueue("q", compressing("s2", control.QueueSpec{}))
		c, body := r.Client(), slices.Concat(make([]byte, 3<<20), compressingTo(t, wire.S2, segment.MediumMax-5000))
		if r.publishOne(c, "q", "p", body); r.bodyFiles(0) > 0 {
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
