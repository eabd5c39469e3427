package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/amqp"
	"weida/bench/internal/load"
	"weida/internal/admin/status"
	"weida/internal/testbed"
)

// budgetBench is `bench budget`.
type budgetBench struct {
	budgetSizes
	replicas int
	duration time.Duration
	probe    int // bytes of the small producer's bodies

	api string // of the first node, to which all clients connect

	Budget *budgetResult `json:"budget,omitempty"`
}

// budgetSizes are the sizes that the targets assume.
type budgetSizes struct{ mebibytes, consumers, publishers, floods int }

var budgetFull = budgetSizes{mebibytes: 512, consumers: 1000, publishers: 100, floods: 32}

// The queues of the run, by their index for queueName.
const (
	backlogQueue = iota // filled first; nine of ten stalled consumers are on it
	largeQueue          // of the large bodies; it has the other stalled consumers
	amqpFloodQueue
	httpFloodQueue
	quicFloodQueue
	probeQueue
	budgetQueues
)

const (
	backlogBody, largeBudgetBody, floodBody = 60_000, 8_000_000, 16_000
	// backlogEach is how many messages the backlog has for each consumer. That is more than its socket takes.
	backlogEach = 8
	// budgetPatience limits the time after the load for its last answers, and the time to read the queues.
	budgetPatience = 5 * time.Minute
)

// budgetResult is the result of overloading nodes that have a memory budget.
type budgetResult struct {
	Budget  int64       `json:"budget_bytes"`
	PeakRSS int64       `json:"peak_rss_bytes"` // of the largest node
	Seconds float64     `json:"seconds"`        // until the last answer
	Loads   []loadCount `json:"loads"`
	Lost    int64       `json:"lost"`
	Closed  uint64      `json:"closed"`  // AMQP connections that the first node has closed
	Noticed bool        `json:"noticed"` // status has said that a node is at its budget

	// The small producer's times from a publish to its delivery, and the longest admin call.
	ProbeMedian float64 `json:"probe_median_ms"`
	ProbeMax    float64 `json:"probe_max_ms"`
	StatusMax   float64 `json:"status_max_ms"`
}

// Declare implements runner.Benchmark.
func (o *budgetBench) Declare(f *flags) {
	f.describe("budget", "Nodes with a memory budget under overload: their RSS, and what they lose")
	f.count(&o.mebibytes, "memory", budgetFull.mebibytes, 1, "memory budget of each node, in MiB")
	f.count(&o.consumers, "consumers", budgetFull.consumers, 0, "AMQP connections whose consumer does not read")
	f.count(&o.publishers, "publishers", budgetFull.publishers, 0, "AMQP connections that publish bodies of 8 MB")
	f.count(&o.floods, "floods", budgetFull.floods, 0, "connections of each of the floods over AMQP, HTTP and QUIC")
	f.count(&o.probe, "probe-body", smallBody, 1, "bytes of the small producer's bodies")
	f.replicas(&o.replicas, load.Nodes, "nodes, and replicas of each queue")
	f.period(&o.duration, "duration", 20*time.Second, "how long the publishers begin new messages")
	f.gate("; only the default sizes have targets")
}

// Measure implements runner.Benchmark.
func (o *budgetBench) Measure(ctx context.Context, r *run) error {
	ports, err := testbed.FreePorts(1)
	if err != nil {
		return err
	}
	o.Budget = &budgetResult{Budget: int64(o.mebibytes) << 20}
	spec := clusterSpec{queues: budgetQueues, replicas: o.replicas, amqp: true}
	spec.configure = func(_ *testbed.Node, file testbed.NodeFile) {
		if file["memory"] = o.Budget.Budget; o.api == "" {
			file["api"], o.api = ports[0].TCP, "https://"+ports[0].TCP
		}
	}
	if err := r.withTrial(ctx, spec, func(t *trial) { o.overload(r, t) }); err != nil {
		return err
	}
	if o.budgetSizes == budgetFull {
		r.below("MiB of peak RSS of a node", float64(o.Budget.PeakRSS)/(1<<20), float64(o.mebibytes))
		r.below("seconds of the small producer's slowest message", o.Budget.ProbeMax/1000, 10)
	}
	if o.Budget.Lost > 0 {
		return fmt.Errorf("%d confirmed messages are lost: %+v", o.Budget.Lost, o.Budget.Loads)
	}
	return nil
}

func (o *budgetBench) overload(r *run, t *trial) {
	r.announce("filling the backlog")
	backlog := &tally{name: "backlog", queue: backlogQueue, size: backlogBody}
	backlog.confirmed.Store(int64(backlogEach * o.consumers))
	t.fill(queueName(backlogQueue), testbed.Repeated(backlogEach*o.consumers, new(load.Bodies).Next(backlogBody)))
	r.announce("overloading the first node")
	tallies := get(t, func() ([]*tally, error) { return o.runLoads(t.ctx, o.Budget, t.n, t.n.urls[0]) })
	r.announce("reading the queues")
	ctx, cancel := context.WithTimeout(t.ctx, budgetPatience)
	defer cancel()
	for _, one := range append(tallies, backlog) {
		t.do(func() error { return within("reading the queue of the "+one.name, t.n.readBack(ctx, one)) })
		count := one.count()
		o.Budget.Loads, o.Budget.Lost = append(o.Budget.Loads, count), o.Budget.Lost+max(count.Confirmed-count.Read, 0)
	}
	o.Budget.PeakRSS = t.memory().PeakRSS
}

// runLoads starts all clients at once, and returns when every message has its answer.
func (o *budgetBench) runLoads(ctx context.Context, result *budgetResult, n *cluster, url string) ([]*tally, error) {
	ctx, cancel := context.WithTimeout(ctx, o.duration+budgetPatience)
	defer cancel()
	began := time.Now()
	clients := budgetClients{cluster: n, url: url, api: o.api, until: began.Add(o.duration)}
	large := &tally{name: "8 MB over AMQP", queue: largeQueue, size: largeBudgetBody}
	overAMQP := &tally{name: "AMQP flood", queue: amqpFloodQueue, size: floodBody}
	overHTTP := &tally{name: "HTTP flood", queue: httpFloodQueue, size: floodBody}
	overQUIC := &tally{name: "QUIC flood", queue: quicFloodQueue, size: floodBody}
	probe := &tally{name: "small producer", queue: probeQueue, size: o.probe}

	var loads, watchers errgroup.Group
	start := func(count int, t *tally, run func(context.Context, *tally, []byte) error) {
		body := new(load.Bodies).Next(t.size)
		for range count {
			loads.Go(func() error { return run(ctx, t, body) })
		}
	}
	stalled := make([]*amqp.Stalled, o.consumers)
	loads.Go(func() error {
		return forEach(len(stalled), 32, func(i int) (err error) {
			queue := backlogQueue
			if i%10 == 9 {
				queue = largeQueue
			}
			stalled[i], err = amqp.DialStalled(url, queueName(queue))
			return err
		})
	})
	start(o.publishers, large, clients.publishAMQP)
	start(o.floods, overAMQP, clients.publishAMQP)
	start(o.floods, overHTTP, clients.publishHTTP)
	start(o.floods, overQUIC, clients.publishQUIC)
	loaded, end := context.WithCancel(ctx)
	watchers.Go(func() error { return clients.probe(ctx, loaded, probe, result) })
	watchers.Go(func() error { return n.watchStatus(ctx, loaded, result) })
	err := loads.Wait()
	end()
	result.Seconds = time.Since(began).Seconds()
	err = errors.Join(err, watchers.Wait())
	if s, failure := n.admins[0].Status(ctx); failure != nil {
		err = errors.Join(err, failure)
	} else {
		result.Closed = s.Counters.AMQP.Failed
	}
	for _, s := range stalled {
		if s != nil {
			s.Abort()
		}
	}
	return []*tally{probe, large, overAMQP, overHTTP, overQUIC}, err
}

// watchStatus asks the first node for the cluster's status until loaded ends.
func (n *cluster) watchStatus(ctx, loaded context.Context, result *budgetResult) error {
	for load.Pause(loaded, time.Second) == nil {
		began := time.Now()
		s, err := n.admins[0].Cluster(ctx)
		if err != nil {
			return err
		}
		result.StatusMax = max(result.StatusMax, micros(time.Since(began))/1000)
		result.Noticed = result.Noticed ||
			slices.ContainsFunc(s.Notices, func(x status.Notice) bool { return x.Reason == status.ReasonMemory })
	}
	return nil
}

// readBack reads and accepts all that a load's queue holds. The client checks each body against its digest.
func (n *cluster) readBack(ctx context.Context, t *tally) error {
	var leader replica
	err := n.await(ctx, budgetPatience, func() (err error) {
		if leader, err = n.leader(ctx, queueName(t.queue)); err == nil && leader.Live.Unsettled > 0 {
			err = fmt.Errorf("%d deliveries have not returned", leader.Live.Unsettled)
		}
		return err
	})
	if err != nil || leader.Live.Ready == 0 {
		return err
	}
	all := take(queueName(t.queue), int(leader.Live.Ready), int64(t.size))
	all.settled = func() { t.read.Add(1) }
	return n.consume(ctx, ctx, all)
}

// WriteText implements report.Printer.
func (o *budgetBench) WriteText(w io.Writer) {
	b := o.Budget
	fmt.Fprintf(w, "\nnodes with a memory budget of %s, overloaded for %.0f s\n", mib(b.Budget), b.Seconds)
	fmt.Fprintf(w, "  peak RSS %s; %d confirmed messages lost; status named the budget: %t, and took at most %.0f ms\n",
		mib(b.PeakRSS), b.Lost, b.Noticed, b.StatusMax)
	fmt.Fprintf(w, "  small producer to its consumer: median %.0f ms, at most %.0f ms\n", b.ProbeMedian, b.ProbeMax)
	fmt.Fprintf(w, "  the node closed %d AMQP connections\n", b.Closed)
	for _, l := range b.Loads {
		fmt.Fprintf(w, "  %-15s %7d confirmed, %7d read, %d failed %s\n", l.Name, l.Confirmed, l.Read, l.Failed, l.Failure)
	}
}
