//go:build system

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
	"weida/internal/lists"
	"weida/segment"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// recoveryLine is in the log of a node that has started with recovering replicas.
const recoveryLine = "the replicas that may lack them are recovering"

// writtenLoad is a cluster of three nodes on disks whose power can be cut, with load on written queues.
type writtenLoad struct {
	*rig
	rng     *rand.Rand
	queues  []*recorder
	stop    func() // ends the load
	cuts    int
	faults  int
	began   time.Time
	slowest time.Duration // from the restart after a fault until the cluster was healthy and confirmed again
}

// eachWrittenFS runs a scenario with a number of faults. The tier soak divides them between ext4 and xfs.
func eachWrittenFS(t *testing.T, short, large int, story func(w *writtenLoad, faults int)) {
	if !tier.IsSoak() {
		powered(t)
		story(newWrittenLoad(t, "ext4", seeded(t)), short)
		return
	}
	eachFS(t, func(t *testing.T, fs string, rng *rand.Rand) { story(newWrittenLoad(t, fs, rng), large/2) })
}

func newWrittenLoad(t *testing.T, fs string, rng *rand.Rand) *writtenLoad {
	t.Helper()
	// A short election timeout, because most faults are followed by elections.
	o := testbed.Options{Bin: weida, FastElections: true}
	w := &writtenLoad{began: time.Now(), rng: rng}
	w.rig = poweredRigOf(t, o, 3, fs, rng)
	w.setLatency(0) // written messages wait in the page cache, so a cut finds some without latency
	return w
}

// create creates queues with three replicas.
func (w *writtenLoad) create(d control.Durability, names ...string) {
	w.t.Helper()
	w.applyAll(control.QueueSpec{Replicas: 3, Durability: d}, names...)
	for _, name := range names {
		l := w.record(name)
		l.written, w.queues = true, append(w.queues, l)
		l.changing(3, d)()
	}
}

// setDurability changes the spec of a queue, and does not wait until it is in effect.
func (w *writtenLoad) setDurability(l *recorder, d control.Durability) {
	w.t.Helper()
	done := l.changing(3, d)
	w.put(l.queue, control.QueueSpec{Replicas: 3, Durability: d})
	done()
}

// keptQueues is how many of the first queues of load have no consumer.
const keptQueues = 2

// load creates five queues and loads them. The first two keep their messages, so that an audit misses every lost one.
// The others have a consumer, and one also gets medium and large bodies. A queue of each kind is in a pool.
func (w *writtenLoad) load(d control.Durability) {
	w.t.Helper()
	w.share("pool", control.QueueSpec{Replicas: 3, Durability: d}, "pooled-kept", "pooled-consumed")
	w.create(d, "kept", "pooled-kept", "consumed", "large", "pooled-consumed")
	// A restarted node resets a connection that sends messages at once, but an idle one lasts for seconds. So a queue's
	// consumer shares the client of its producers.
	clients := lists.Map(w.queues, func(*recorder) *client.Client { return w.client() })
	var work []func(context.Context)
	for i, x := range []struct {
		queue, size int
		replicas    uint32
		every       time.Duration
	}{
		{0, 100, 2, 10 * time.Millisecond},
		{0, 1_000, 3, 20 * time.Millisecond},
		{1, 100, 2, 20 * time.Millisecond},
		{2, 100, 2, 10 * time.Millisecond},
		{2, 4_000, 2, 20 * time.Millisecond},
		{3, 100, 2, 20 * time.Millisecond},
		{3, wire.InlineMax + 1, 2, 500 * time.Millisecond},
		{3, segment.MediumMax + 1, 2, 4 * time.Second},
		{4, 1_000, 2, 20 * time.Millisecond},
	} {
		p := &producer{
			r: w.rig, l: w.queues[x.queue], id: fmt.Sprint("p", i), want: wire.Replicated(x.replicas, wire.Written),
			size: x.size, every: x.every, window: 32, below: true, c: clients[x.queue],
		}
		work = append(work, p.run)
	}
	for i := keptQueues; i < len(w.queues); i++ {
		work = append(work, (&consumer{r: w.rig, l: w.queues[i], id: "k", c: clients[i]}).run)
	}
	w.stop = w.background(work...)
	w.confirms(10)
}

// confirms waits until every queue has confirmed n more messages. It ends the test at the first problem.
func (w *writtenLoad) confirms(n int) {
	w.t.Helper()
	before := make([]tally, len(w.queues))
	for i, l := range w.queues {
		before[i] = l.tally()
	}
	for i, l := range w.queues {
		w.await(l, "more are confirmed", func(c tally) bool { return c.confirmed >= before[i].confirmed+n })
		if l.report(); w.t.Failed() {
			w.t.Fatalf("after %d faults", w.faults)
		}
	}
}

// fault records the start of a fault in every queue's history, and returns the function that records its end.
func (w *writtenLoad) fault(kind checker.FaultKind, list ...*node) (done func()) {
	var names []string
	for _, x := range list {
		names = append(names, x.Name)
	}
	var ends []func()
	for _, l := range w.queues {
		ends = append(ends, l.Fault(kind, "", names...))
	}
	return func() {
		for i, l := range w.queues {
			ends[i]()
			l.Note(&checker.Recovered{})
		}
	}
}

// cutPower cuts the power of some nodes. Every second cut also removes their watermark files, as a reboot does. After
// the others, a node must detect the cut by comparing that file with its logs.
func (w *writtenLoad) cutPower(list ...*node) {
	w.t.Helper()
	if w.rng.IntN(3) == 0 { // during a flush, if one comes soon
		w.cut(w.rng, anyKeep(w.rng), list...)
	} else {
		w.cutNow(anyKeep(w.rng), list...)
	}
	w.setLatency(0)
	if w.cuts++; w.cuts%2 == 1 {
		return
	}
	for _, x := range list {
		w.must(x.ClearWatermarks())
	}
}

// cycle ends some nodes under load, starts them, and waits until all replicas have recovered and every queue confirms.
func (w *writtenLoad) cycle(kind checker.FaultKind, list ...*node) {
	w.t.Helper()
	done := w.fault(kind, list...)
	if w.faults++; kind == checker.PowerCut {
		w.cutPower(list...)
	} else {
		w.killAtOnce(list...)
	}
	began := time.Now()
	w.start(list...)
	w.confirms(1)
	w.within(hang, "every replica has recovered", w.unhealthyGroup)
	w.slowest = max(w.slowest, time.Since(began))
	done()
	w.readEvents()
}

// unhealthyGroup is like unhealthy, but ignores the slow disks of a busy machine.
func (r *rig) unhealthyGroup() error {
	s, err := r.status()
	if err != nil {
		return err
	}
	for _, g := range s.Groups {
		if g.Health != status.Healthy {
			return fmt.Errorf("%s is %s: %s", g.Group, g.Health, g.Why)
		}
	}
	return nil
}

// killAtOnce sends SIGKILL to all nodes before it waits for any.
func (r *rig) killAtOnce(list ...*node) {
	r.t.Helper()
	for _, x := range list {
		r.must(x.KillNoWait())
	}
	for _, x := range list {
		x.Wait()
	}
}

// busy waits until the consumers receive messages. It then lets the load run for a random number of messages, so that a
// fault finds some that are not flushed.
func (w *writtenLoad) busy() {
	w.t.Helper()
	for _, l := range w.queues[keptQueues:] {
		before := l.tally()
		w.await(l, "its consumer goes on", func(c tally) bool { return c.accepted > before.accepted })
	}
	w.confirms(5 + w.rng.IntN(15))
}

// readEvents records the data-loss events that the queues report, and returns their number.
func (w *writtenLoad) readEvents() (n int) {
	w.t.Helper()
	for _, l := range w.queues {
		w.awaitLive(l.queue, "is served", func(live status.Live) bool {
			load.NoteLosses(l.Recorder, l.id(), &live)
			if live.DataLoss != nil {
				n += int(live.DataLoss.Count)
			}
			return true
		})
	}
	return n
}

// recoveries returns how often a node has started with recovering replicas.
func (w *writtenLoad) recoveries() (n int) {
	for _, x := range w.nodes {
		n += strings.Count(x.Output(1<<30), recoveryLine)
	}
	return n
}

// writtenResult is what the faults of a run have cost.
type writtenResult struct{ confirmed, lost, events, recoveries int }

// verify ends the load, audits and drains the queues, stops the nodes and compares their disks.
func (w *writtenLoad) verify() (res writtenResult) {
	w.t.Helper()
	w.busy()
	w.stop()
	res.events = w.readEvents()
	for _, l := range w.queues {
		w.finish(l)
		c := l.tally()
		res.confirmed, res.lost = res.confirmed+c.confirmed, res.lost+c.lost
	}
	w.rig.stop(w.nodes...)
	disks := w.read(checker.AtStop)
	for _, l := range w.queues {
		l.underReplicated(disks)
		l.report()
	}
	res.recoveries = w.recoveries()
	w.t.Logf("%d faults in %v: %+v; healthy again after %v at most", w.faults, time.Since(w.began).Round(time.Second), res,
		w.slowest.Round(time.Millisecond))
	return res
}
