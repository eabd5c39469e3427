//go:build system

package cluster

import (
	"context"
	"flag"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker/load"
)

var (
	eventCount = flag.Int("events", count(len(events), 100), "how many events TestMaintenance has")
	gate       = flag.Bool("gate", false, "fail if a publish during maintenance, or an election, takes too long")
)

const (
	// pauseMax is the longest that maintenance may delay a publish.
	pauseMax = time.Second
	// publishEvery is the time between two jobs of a publisher.
	publishEvery = 40 * time.Millisecond
	// shortAckTimeout is far below the longest job, whose worker therefore has to extend it.
	shortAckTimeout = 3 * time.Second
	// withID is the name of each publisher that has a producer id.
	withID = "with an id"
	// routed is the name of the publisher to an exchange. It has a producer id too.
	routed = "through an exchange"
)

// maintenance is a cluster under load, which an operator works on.
type maintenance struct {
	*rig
	rng     *rand.Rand
	http    httpPool
	queues  []*jobQueue
	workers []*runningWorker
	added   int // nodes, including the first ones
	clients int // so far
	repairs int // likewise

	publishing     context.Context
	stopPublishing context.CancelFunc
	publishers     sync.WaitGroup
	working        sync.WaitGroup // the workers

	mu     sync.Mutex
	event  string                   // guarded by mu; the kind of the latest event
	pauses map[string]time.Duration // guarded by mu; the longest publish, by the kind of event in which it ended
}

type runningWorker struct {
	start func() (stop func())
	stop  func()
}

func newMaintenance(t *testing.T, nodes int) *maintenance {
	return newMaintenanceWith(t, nodes, testbed.Options{Bin: weida, Messages: true})
}

func newMaintenanceWith(t *testing.T, nodes int, o testbed.Options) *maintenance {
	r := newRigOn(t, o, make([]*powercut.Disk, nodes))
	r.grows = true
	m := &maintenance{rig: r, rng: seeded(t), added: nodes, event: "none", pauses: make(map[string]time.Duration)}
	m.publishing, m.stopPublishing = context.WithCancel(r.ctx)
	t.Cleanup(m.publishers.Wait)
	t.Cleanup(m.working.Wait)
	m.http.set(r.nodes)
	return m
}

// Workers of every kind count the runs of their handlers, and producers publish steadily, while an operator restarts,
// drains, adds, replaces and removes nodes, moves leaderships, changes replicas, lets the cluster repair and rebalance
// itself, and restarts workers. Every job runs once, none is dead-lettered, no worker or producer ends, and no publish
// is refused or takes long.
func TestMaintenance(t *testing.T) {
	tier.Long(t)
	// It runs alone: beside other clusters, a large body takes longer to arrive than shortAckTimeout
	m := newMaintenance(t, 4)
	m.load(time.Duration(count(2, 20)) * time.Second)
	m.performEvents(*eventCount)
	if !t.Failed() {
		m.checkCompression()
	}
	for _, event := range slices.Sorted(maps.Keys(m.pauses)) {
		t.Logf("the longest publish during %q took %v", event, m.pauses[event].Round(time.Millisecond))
		if *gate && m.pauses[event] > pauseMax {
			t.Errorf("that is more than %v", pauseMax)
		}
	}
}

// performEvents performs n events in random order, stops the load, and checks the jobs.
func (m *maintenance) performEvents(n int) {
	var order []int
	for i := 0; i < n && !m.t.Failed(); i++ {
		if len(order) == 0 {
			order = m.rng.Perm(len(events))
		}
		m.perform(i+1, events[order[0]])
		order = order[1:]
	}
	m.stopPublishing()
	m.publishers.Wait()
	m.check()
}

// load starts the workers and the publishers. No job takes more than longest.
func (m *maintenance) load(longest time.Duration) {
	direct, single := m.connect(false), m.connect(true) // the publishers share them, as those of one program do
	m.t.Cleanup(direct.Close)
	m.t.Cleanup(single.Close)

	q := m.addCompressedQueue("work", 0, control.CompressionS2)
	m.addWorkers(q, 8, byWork, false)
	m.addPublisher(q, withID, byProducer("p"), direct, longest)
	m.addPublisher(q, "Publish", byPublish, direct, longest)

	q = m.addQueue("extended", shortAckTimeout)
	m.addWorkers(q, 2, byWorkWith, false)
	m.addPublisher(q, withID, byProducer("p"), direct, longest)
	m.addPublisher(q, "without an id", byProducer(""), direct, longest)

	q = m.addQueue("ahead", 0)
	m.addWorkers(q, 3, byConsumer, false)
	m.addPublisher(q, withID, byProducer("p"), direct, longest/4) // other jobs wait behind a long one

	q = m.addCompressedQueue("forwarded", shortAckTimeout, control.CompressionZstd)
	m.addWorkers(q, 2, byWorkWith, true)
	m.addPublisher(q, withID, byProducer("p"), single, longest)
	m.addPublisher(q, "Publish", byPublish, single, longest)

	q = m.addCompressedQueue("http", shortAckTimeout, control.CompressionS2)
	m.addWorkers(q, 8, m.http.work, false)
	m.addPublisher(q, withID, m.http.publish, direct, longest)

	m.share("pool", control.QueueSpec{Replicas: 3}, "pooled", "pooled-forwarded")
	q = m.addCompressedQueue("pooled", 0, control.CompressionS2)
	m.addWorkers(q, 4, byWork, false)
	m.addPublisher(q, "Publish", byPublish, direct, longest)

	q = m.addQueue("pooled-forwarded", shortAckTimeout)
	m.addWorkers(q, 2, byWorkWith, true)
	m.addPublisher(q, withID, byProducer("p"), single, longest)

	m.addExchangePublisher(direct, m.queues[0], m.queues[2], m.queues[3], m.queues[5])
}

func (m *maintenance) addQueue(name string, ackTimeout time.Duration) *jobQueue {
	q := m.newJobQueue(name, ackTimeout)
	m.queues = append(m.queues, q)
	return q
}

func (m *maintenance) addCompressedQueue(name string, ackTimeout time.Duration, codec control.Compression) *jobQueue {
	q := m.addQueue(name, ackTimeout)
	q.spec.Compression = codec
	m.apply(name, q.spec)
	return q
}

func (m *maintenance) addWorkers(q *jobQueue, n int, w worker, single bool) {
	for range n {
		start := func() func() { return m.startWorker(q, w, single) }
		m.workers = append(m.workers, &runningWorker{start: start, stop: start()})
	}
}

// startWorker runs a worker on a client of its own. stop does not wait for it; the test's end does.
func (m *maintenance) startWorker(q *jobQueue, w worker, single bool) (stop func()) {
	m.t.Helper()
	c := m.connect(single)
	ctx, stop := context.WithCancel(m.ctx)
	m.working.Go(func() {
		defer c.Close()
		if err := w(ctx, c, q); err != nil {
			q.fail("a worker ended: %v", err)
		}
	})
	return stop
}

// connect returns a client that learns the cluster's members. With single, it stays with one node, which forwards. Each
// client begins at the next node.
func (m *maintenance) connect(single bool) *client.Client {
	m.t.Helper()
	m.clients++
	addrs := m.Addrs()
	first := m.clients % len(addrs)
	c, err := client.Dial(m.ctx, client.Options{
		Addrs: slices.Concat(addrs[first:], addrs[:first]), Single: single,
		Identity: m.Key, Trust: m.Trust, Members: new(client.Members),
	})
	m.must(err)
	return c
}

func (m *maintenance) addPublisher(q *jobQueue, name string, p publisher, c *client.Client, longest time.Duration) {
	jobs := m.makeJobs(name, q.spec.Compression != "", longest)
	m.publishers.Go(func() {
		if err := p(m.ctx, c, q, jobs, m.reporter(q)); err != nil {
			q.fail("the publisher %q ended: %v", name, err)
		}
	})
}

// makeJobs returns the jobs of a publisher, until the publishing ends. With filled, every second one has a filler.
func (m *maintenance) makeJobs(name string, filled bool, longest time.Duration) <-chan job {
	jobs := make(chan job)
	rng := rand.New(rand.NewPCG(m.rng.Uint64(), 0))
	m.publishers.Go(func() {
		defer close(jobs)
		for seq := uint64(1); testbed.Sleep(m.publishing, publishEvery); seq++ {
			j := job{Producer: name, Seq: seq, Takes: jobTime(rng, longest)}
			if filled && seq%2 == 1 {
				j.Filler = load.CompressibleLength(int(seq / 2))
			}
			select {
			case jobs <- j:
			case <-m.publishing.Done():
			}
		}
	})
	return jobs
}

// jobTime draws the time of a job. Most take 1 to 20 ms. The others take up to longest, and keep one or two handlers
// busy on average.
func jobTime(rng *rand.Rand, longest time.Duration) time.Duration {
	if rng.Int64N(int64(longest)) >= int64(3*publishEvery) {
		longest = 20 * time.Millisecond
	}
	return time.Duration(1+rng.Int64N(longest.Milliseconds())) * time.Millisecond
}

// reporter returns the reporter of a publisher. Only a publish without a producer id may be indeterminate.
func (m *maintenance) reporter(q *jobQueue) reporter {
	var logged time.Time // the publishes that began before this time waited in the same pause
	return func(j job, r client.Result) {
		now := time.Now()
		q.published(j, r.Outcome)
		if r.Outcome != client.OK && (r.Outcome != client.Indeterminate || j.Producer == withID || j.Producer == routed) {
			q.fail("%+v ended as %s: %v", j, r.Outcome, r.Err)
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.pauses[m.event] = max(m.pauses[m.event], r.Latency)
		if r.Outcome != client.OK || r.Latency > pauseMax/4 && now.Add(-r.Latency).After(logged) {
			logged = now
			m.note("%s: %+v ended as %s after %v", q.name, j, r.Outcome, r.Latency.Round(time.Millisecond))
		}
	}
}

// check waits until all jobs have run, and stops the workers.
func (m *maintenance) check() {
	for _, q := range m.queues {
		ran, indeterminate := m.checkJobs(q)
		m.t.Logf("%s: %d jobs ran; %d publishes without an id were indeterminate", q.name, ran, indeterminate)
	}
	for _, w := range m.workers {
		w.stop()
	}
	m.working.Wait()
}
