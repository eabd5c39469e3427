//go:build full

package protocol_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

const (
	// stallLimit is how long a test waits for progress. It is no statement about speed.
	stallLimit  = 90 * time.Second
	largestBody = 4 << 20
)

// sizeThresholds are the windows, buffers and limits that a body meets on its way.
var sizeThresholds = []int{
	1,
	1200,           // a packet
	32 << 10,       // the stream window of a forwarding node
	wire.InlineMax, // also the pieces in which a node copies, and the smallest stream window
	128 << 10,      // a payload frame between nodes
	192 << 10,      // three quarters of a window, where QUIC renews it
	256 << 10,      // the initial stream windows, a batch, the pieces in which a client copies
	512 << 10,      // a window that has doubled
	endpoint.PeerStreamWindow,
	2 << 20, // the largest stream window
	largestBody,
}

// bodySource draws bodies from a seed. They are slices of one random block.
type bodySource struct {
	rand  *rand.Rand
	block []byte
}

func newBodySource(t *testing.T) *bodySource {
	t.Helper()
	seed := uint64(1)
	if s := os.Getenv("WEIDA_SEED"); s != "" {
		var err error
		seed, err = strconv.ParseUint(s, 10, 64)
		rig.Must(t, err)
	}
	t.Logf("WEIDA_SEED=%d", seed)
	s := &bodySource{rand: rand.New(rand.NewPCG(seed, 0)), block: make([]byte, 2*largestBody)}
	if _, err := io.ReadFull(rand.NewChaCha8([32]byte{}), s.block); err != nil {
		t.Fatal(err)
	}
	return s
}

// sized returns count bodies of one size.
func (s *bodySource) sized(count, size int) (bodies [][]byte) {
	for range count {
		at := s.rand.IntN(largestBody)
		bodies = append(bodies, s.block[at:at+size])
	}
	return bodies
}

// near returns count bodies, each within a header or within a packet of one of the thresholds.
func (s *bodySource) near(count int, thresholds ...int) (bodies [][]byte) {
	for range count {
		spread := []int{32, 1500}[s.rand.IntN(2)]
		size := thresholds[s.rand.IntN(len(thresholds))] - spread + s.rand.IntN(2*spread+1)
		bodies = append(bodies, s.sized(1, min(max(size, 1), largestBody))...)
	}
	return bodies
}

// route is a client and the queue that it uses.
type route struct {
	name   string
	client *client.Client
	queue  string
}

// routes makes a queue, and returns a client of its leader and a client whose streams another node forwards.
func routes(r *rig.Cluster, replicas int) []route {
	r.T.Helper()
	queue := fmt.Sprint("replicas-", replicas)
	r.MakeQueue(queue, control.QueueSpec{Replicas: replicas})
	o := r.ClientOptions()
	o.Addrs, o.Single = []string{r.NonLeader(queue)}, true
	return []route{{queue + "/direct", r.Client(), queue}, {queue + "/forwarded", r.Dial(o), queue}}
}

// stallWatch ends a context when nothing has moved for stallLimit.
type stallWatch struct {
	timer *time.Timer

	mu      sync.Mutex
	last    time.Time     // guarded by mu
	longest time.Duration // guarded by mu
}

// watchStalls returns a context that ends at a stall. stop ends it too, and logs the longest pause.
func watchStalls(t *testing.T, what string) (ctx context.Context, w *stallWatch, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	w = &stallWatch{timer: time.AfterFunc(stallLimit, cancel), last: time.Now()}
	return ctx, w, func() {
		w.moved()
		w.timer.Stop()
		cancel()
		t.Logf("longest pause in %s: %v", what, w.longest.Round(time.Millisecond))
	}
}

func (w *stallWatch) moved() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.longest, w.last = max(w.longest, time.Since(w.last)), time.Now()
	w.timer.Reset(stallLimit)
}

// publish sends the bodies on several producers, inFlight at a time, and returns them by offset.
func (rt route) publish(t *testing.T, bodies [][]byte, producers, inFlight int) map[uint64][]byte {
	t.Helper()
	ctx, watch, stop := watchStalls(t, "publishing")
	defer stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var open []*client.Producer
	for range producers {
		p, err := rt.client.Producer(ctx, rt.queue, client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		rig.Must(t, err)
		open = append(open, p)
	}
	results := make([]client.Result, len(bodies))
	var workers sync.WaitGroup
	for w := range inFlight {
		workers.Go(func() {
			for i := w; i < len(bodies) && ctx.Err() == nil; i += inFlight {
				m := client.Message{Body: bytes.NewReader(bodies[i]), Length: int64(len(bodies[i]))}
				var err error
				if results[i], err = open[w%producers].Publish(ctx, m); err != nil || results[i].Outcome != client.OK {
					t.Errorf("body %d of %d bytes: %+v, %v", i, m.Length, results[i], err)
					cancel()
				}
				watch.moved()
			}
		})
	}
	workers.Wait()
	for _, p := range open {
		if err := p.Close(ctx); err != nil {
			t.Error(err)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
	stored := make(map[uint64][]byte)
	for i, result := range results {
		stored[result.Offset] = bodies[i]
	}
	if len(stored) != len(bodies) {
		t.Fatalf("%d bodies have %d offsets", len(bodies), len(stored))
	}
	return stored
}

// consume reads, compares and accepts the stored bodies.
func (rt route) consume(t *testing.T, stored map[uint64][]byte) {
	t.Helper()
	ctx, watch, stop := watchStalls(t, "consuming")
	defer stop()
	k, err := rt.client.Consumer(ctx, rt.queue, client.ConsumerOptions{Limit: uint64(len(stored))})
	rig.Must(t, err)
	defer k.Close()
	defer context.AfterFunc(ctx, k.Close)()
	for d, err := range k.Deliveries(ctx) {
		rig.Must(t, err)
		compareBody(t, d, stored[d.Offset])
		delete(stored, d.Offset)
		watch.moved()
		rig.Must(t, d.Accept(ctx))
	}
	if stale, err := k.Flush(ctx); err != nil || len(stale) > 0 || len(stored) > 0 {
		t.Fatalf("%d bodies were not delivered, %d settles were stale: %v", len(stored), len(stale), err)
	}
}

func compareBody(t *testing.T, d *client.Delivery, want []byte) {
	t.Helper()
	got := bytes.NewBuffer(make([]byte, 0, len(want)+bytes.MinRead))
	if _, err := got.ReadFrom(d.Body()); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Fatalf("offset %d: %d bytes differ from the %d published: %v", d.Offset, got.Len(), len(want), err)
	}
}

// Bodies from 1 B to 4 MiB with 1 to 256 in flight never stall and never fail. WEIDA_TIER=long runs the full grid.
func TestBodySizesNeverStall(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		source := newBodySource(t)
		for _, rt := range append(routes(r, 1), routes(r, 3)...) {
			run := func(name string, bodies [][]byte, producers, inFlight int) {
				t.Logf("%s/%s/%d-on-%d", rt.name, name, inFlight, producers)
				rt.consume(t, rt.publish(t, bodies, producers, inFlight))
			}
			run("262140", source.sized(48, 262_140), 1, 48)
			run("mixed", append(source.near(24, sizeThresholds[:8]...), source.near(2, sizeThresholds[8:]...)...), 6, 26)
			if !tier.IsLong() {
				continue
			}
			for _, threshold := range sizeThresholds {
				count := min(256, (128<<20)/threshold)
				run(fmt.Sprint("near-", threshold), source.near(count, threshold), 1, count)
			}
			for _, c := range []struct{ producers, inFlight int }{
				{1, 1}, {1, 2}, {1, 17}, {1, 256}, {4, 48}, {17, 17}, {48, 256}, {256, 256},
			} {
				run("all", source.near(max(64, c.inFlight), sizeThresholds...), c.producers, c.inFlight)
			}
		}
	})
}

// Unread bodies of one consumer and of abandoned peeks hold up no other consumer of the same client.
func TestUnreadBodiesStallNoOtherConsumer(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		source := newBodySource(t)
		for _, rt := range routes(r, 1) {
			t.Log(rt.name)
			ctx, cancel := context.WithTimeout(t.Context(), stallLimit)
			defer cancel()
			const count = 3 * endpoint.BodyStreamsMax
			held := rt.publish(t, source.sized(count, wire.InlineMax+1), 1, count)
			for range 3 {
				for d, err := range rt.client.Peek(ctx, rt.queue, client.PeekOptions{}) {
					rig.Must(t, err)
					compareBody(t, d, held[d.Offset])
					break
				}
			}
			peeked := 0
			for d, err := range rt.client.Peek(ctx, rt.queue, client.PeekOptions{}) {
				rig.Must(t, err)
				compareBody(t, d, held[d.Offset])
				peeked++
			}
			if peeked != count {
				t.Fatalf("a peek showed %d of %d messages", peeked, count)
			}
			slow, err := rt.client.Consumer(ctx, rt.queue, client.ConsumerOptions{Limit: count})
			rig.Must(t, err)
			defer slow.Close()
			first := true
			for d, err := range slow.Deliveries(ctx) {
				rig.Must(t, err)
				if first { // the slow consumer has been assigned all of held
					first = false
					rt.consume(t, rt.publish(t, source.sized(4, 300_000), 1, 4))
				}
				compareBody(t, d, held[d.Offset])
				delete(held, d.Offset)
				rig.Must(t, d.Accept(ctx))
			}
			if _, err := slow.Flush(ctx); err != nil || len(held) > 0 {
				t.Fatalf("%d bodies were not delivered: %v", len(held), err)
			}
		}
	})
}
