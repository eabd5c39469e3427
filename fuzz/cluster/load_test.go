//go:build system

package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"sync"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/usage"
)

// electionMax is how long a group may lack a leader after a restart. Only a long run checks it, because a slow machine
// exceeds it.
const electionMax = 10 * time.Second

// Three nodes are stopped and started, one after the other, under load: every group has a leader soon after each, no
// message that was confirmed is lost, and in the end the leaders are spread evenly.
func TestRollingRestart(t *testing.T) {
	tier.System(t)
	r := newRig(t, 3)
	names := queueNames(count(20, 200))
	r.applyMany(control.QueueSpec{Replicas: 3}, names)
	pooled := []string{"pooled-1", "pooled-2"}
	r.share("pool", control.QueueSpec{Replicas: 3}, pooled...)
	r.applyAll(control.QueueSpec{Replicas: 3}, pooled...)
	var recorders []*recorder
	var work []func(context.Context)
	for _, name := range append(pooled, names[:count(4, 20)]...) {
		l := r.record(name)
		recorders = append(recorders, l)
		p := &producer{r: r, l: l, id: "p", want: wire.Replicated(2, wire.Flushed), size: 256, every: 10 * time.Millisecond}
		work = append(work, p.run)
	}
	stop := r.background(work...)
	for _, l := range recorders {
		r.await(l, "some are confirmed", func(c tally) bool { return c.confirmed > 10 })
	}
	var began time.Time
	for _, x := range r.nodes {
		r.stop(x)
		r.start(x)
		began = time.Now()
		most := hang
		if *gate {
			most = electionMax
		}
		r.within(most, "every group has a leader after the restart of "+x.Name, r.led)
		t.Logf("%s is back, and every group has a leader %v later", x.Name, time.Since(began).Round(time.Millisecond))
		r.healthy(hang)
	}
	r.within(hang, "the leaders are spread", r.spread)
	t.Logf("the leaders are spread %v after the last restart", time.Since(began).Round(time.Millisecond))
	stop()
	for _, l := range recorders {
		r.finish(l)
	}
}

func queueNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("q%04d", i))
	}
	return names
}

// applyMany makes many queues, several at a time, and waits for all.
func (r *rig) applyMany(spec control.QueueSpec, names []string) {
	r.t.Helper()
	next := make(chan string)
	var work sync.WaitGroup
	for range 16 {
		work.Go(func() {
			for name := range next {
				r.put(name, spec)
			}
		})
	}
	for _, name := range names {
		next <- name
	}
	close(next)
	work.Wait()
	r.healthy(hang)
}

// led returns an error that names a group without a running leader, or nil.
func (r *rig) led() error {
	s, err := r.status()
	if err != nil {
		return err
	}
	for _, g := range s.Groups {
		if g.Leader == "" || !r.named(g.Leader).Alive() {
			return fmt.Errorf("%s has leader %q: %s", g.Group, g.Leader, g.Why)
		}
	}
	return nil
}

// spread returns an error if a node's number of leaderships is off its share by more than a tenth and more than one.
func (r *rig) spread() error {
	s, err := r.status()
	if err != nil {
		return err
	}
	leads := make(map[string]int)
	for _, g := range s.Groups {
		if g.Group != status.ControlName {
			leads[g.Leader]++
		}
	}
	groups := len(s.Groups) - 1
	share := float64(groups) / float64(len(r.nodes))
	for _, x := range r.nodes {
		if off := float64(leads[x.Name]) - share; max(off, -off) > max(share/10, 1) {
			return fmt.Errorf("%v of %d groups", leads, groups)
		}
	}
	return nil
}

// A large message goes to three nodes beside small ones: nobody is elected meanwhile, and memory stays flat.
func TestLargeBesideSmall(t *testing.T) {
	tier.System(t)
	r := newRig(t, 3)
	r.applyAll(control.QueueSpec{Replicas: 3}, "large", "small")
	small := r.record("small")
	p := &producer{r: r, l: small, id: "p", want: wire.Replicated(2, wire.Flushed), size: 1024, every: time.Millisecond}
	stop := r.background(p.run)
	r.await(small, "some are confirmed", func(c tally) bool { return c.confirmed > 100 })
	r.ledAsPlaced("large", "small")
	before := r.terms()
	c, size := r.client(), int64(soakCount(64<<20, 1<<30))
	prod, err := c.Producer(r.ctx, "large", client.ProducerOptions{ID: "p", Want: wire.Replicated(3, wire.Flushed)})
	r.must(err)
	began, had := time.Now(), small.tally().answered
	res, err := prod.Publish(r.ctx, client.Message{Body: &pattern{size: size}, Length: size, Within: hang})
	if err != nil || res.Outcome != client.OK || res.Evidence != wire.Replicated(3, wire.Flushed) {
		t.Fatalf("%+v, %v", res, err)
	}
	took := time.Since(began)
	sub, err := c.Consumer(r.ctx, "large", client.ConsumerOptions{Subscription: "s", Limit: 1})
	r.must(err)
	for d, err := range sub.Deliveries(r.ctx) {
		r.must(err)
		r.must((&pattern{size: size}).same(d.Body()))
		r.must(d.Accept(r.ctx))
	}
	if stale, err := sub.Flush(r.ctx); err != nil || len(stale) > 0 {
		t.Fatal(stale, err)
	}
	if after := r.terms(); !maps.Equal(after, before) {
		t.Errorf("somebody was elected: terms %v, and then %v", before, after)
	}
	t.Logf("%d MiB on three nodes after %v, and back after %v; %d small messages were answered meanwhile", size>>20,
		took.Round(time.Millisecond), time.Since(began).Round(time.Millisecond), small.tally().answered-had)
	for _, x := range r.nodes {
		peak := r.usage(x).PeakRSS
		t.Logf("%s: at most %d MiB of memory", x.Name, peak>>20)
		if peak >= 192<<20 {
			t.Errorf("%s used %d MiB of memory", x.Name, peak>>20)
		}
	}
	stop()
	r.finish(small)
}

// pattern is a body of any size: every eight bytes say where they are.
type pattern struct {
	size, at int64
}

// Read implements io.Reader.
func (p *pattern) Read(b []byte) (n int, err error) {
	if p.at == p.size {
		return 0, io.EOF
	}
	var word [8]byte
	for n < len(b) && p.at < p.size {
		binary.LittleEndian.PutUint64(word[:], uint64(p.at/8)*0x9e3779b97f4a7c15)
		k := copy(b[n:min(len(b), n+int(p.size-p.at))], word[p.at%8:])
		n, p.at = n+k, p.at+int64(k)
	}
	return n, nil
}

// same reads another body and compares.
func (p *pattern) same(body io.Reader) error {
	got, want := make([]byte, 1<<20), make([]byte, 1<<20)
	for {
		n, err := io.ReadFull(body, got)
		if _, short := io.ReadFull(p, want[:n]); short != nil && n > 0 {
			return fmt.Errorf("it is longer than %d bytes", p.size)
		}
		switch {
		case !bytes.Equal(got[:n], want[:n]):
			return fmt.Errorf("it differs before byte %d", p.at)
		case err == nil:
		case p.at < p.size:
			return fmt.Errorf("it ends after %d bytes: %w", p.at, err)
		default:
			return nil
		}
	}
}

// usage returns the resource use of a node's process.
func (r *rig) usage(x *node) usage.Process {
	r.t.Helper()
	p, err := usage.Of(x.Pid())
	r.must(err)
	return p
}

// Many idle queues with three replicas use little CPU and memory. The test prints the figures and fails only on a gross
// excess.
func TestIdleQueuesCostLittle(t *testing.T) {
	tier.System(t)
	r := newRig(t, 3)
	names := queueNames(count(100, 1_000))
	began := time.Now()
	r.applyMany(control.QueueSpec{Replicas: 3}, names)
	t.Logf("%d queues are made and healthy after %v", len(names), time.Since(began).Round(time.Millisecond))
	wait := time.Duration(count(3, 10)) * time.Second
	for round := range count(2, 4) {
		before := time.Duration(0)
		for _, x := range r.nodes {
			before -= r.usage(x).CPU
		}
		// What is measured is a span of time: there is nothing to wait for.
		time.Sleep(wait)
		var rss []int64
		for _, x := range r.nodes {
			before += r.usage(x).CPU
			rss = append(rss, r.usage(x).RSS>>20)
		}
		t.Logf("round %d: all three use %.1f %% of a core in %v; memory in MiB: %v", round,
			100*before.Seconds()/wait.Seconds(), wait, rss)
		if before > wait*3/2 {
			t.Errorf("idle nodes used %v of processor time in %v", before, wait)
		}
	}
}
