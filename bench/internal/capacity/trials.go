package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/amqp"
	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/testbed"
	"weida/internal/testbed/testca"
)

const (
	depthBodyMin, depthBodyMax = 60, 450
	keysBatch                  = 100_000 // how many messages the queue holds before it is purged
)

func (o *capacityBench) measureScale(ctx context.Context, r *run) (err error) {
	if o.queues > 0 {
		r.announce(plural(o.queues, "queue"))
		err = r.withTrial(ctx, clusterSpec{queues: 1, replicas: o.replicas}, func(t *trial) {
			m := &manyQueues{Queues: o.queues, Replicas: o.replicas, RSSOne: t.memory().RSS}
			m.Seconds, m.Work = t.timed(func() error { return t.n.createQueues(ctx, o.queues) })
			t.pause(o.rest)
			m.Idle, m.RSSMany, o.Queues = t.idleCores(o.rest), t.memory().RSS, m
		})
	}
	if o.messages > 0 && err == nil {
		r.announce(plural(o.messages, "message"))
		err = r.withTrial(ctx, clusterSpec{queues: 1, replicas: 1}, func(t *trial) {
			b, messages := &backlog{Messages: o.messages}, smallMessages(o.messages)
			if o.priorities > 1 {
				b.Priorities, messages = o.priorities, withPriorities(messages, o.priorities)
			}
			t.fill(queueName(0), messages)
			times := make([]float64, r.Samples)
			for i := range times {
				times[i] = t.restartWith(b, o.messages)
			}
			if b.Restart, o.Backlog = summarize(times), b; b.Priorities > 0 {
				t.drainByPriority(b)
			}
		})
	}
	o.checkScale(&r.report)
	return err
}

// restartWith restarts the node, checks the number of ready messages, and returns the seconds of the restart.
func (t *trial) restartWith(b *backlog, ready int) float64 {
	before, seconds := t.memory(), t.restart()
	t.verify(func(q replica) error {
		return failIf(q.Live.Ready != uint64(ready),
			"after a restart the queue has %d messages ready, want %d", q.Live.Ready, ready)
	})
	b.PeakRSS = max(b.PeakRSS, before.PeakRSS, t.memory().PeakRSS)
	return seconds
}

func (o *capacityBench) measureDepth(ctx context.Context, r *run) error {
	return o.fillNext(ctx, r, nil)
}

// fillNext starts and fills the node of the next depth. When all run, it measures them.
func (o *capacityBench) fillNext(ctx context.Context, r *run, nodes []*trial) error {
	if len(nodes) == len(o.depths) {
		return o.takeTurns(r, nodes)
	}
	depth := o.depths[len(nodes)]
	r.announce("filling a queue with " + plural(depth, "message"))
	return r.withTrial(ctx, unscrubbed(), func(t *trial) {
		t.fill(queueName(0), mixedMessages(depth, depthBodyMin, depthBodyMax))
		t.do(func() error { return o.fillNext(ctx, r, append(nodes, t)) })
	})
}

func (o *capacityBench) takeTurns(r *run, nodes []*trial) error {
	seconds, before := make([][]float64, len(nodes)), make([]int64, len(nodes))
	for i, t := range nodes {
		before[i] = t.written()
	}
	for run := range r.Samples {
		for i, t := range nodes {
			r.announce(fmt.Sprintf("run %d at a depth of %d", run+1, o.depths[i]))
			took, _ := t.timed(func() error { return o.pass(t.ctx, t.n) })
			if seconds[i] = append(seconds[i], took); t.err != nil {
				return t.err
			}
		}
	}
	for i, t := range nodes {
		o.Depths = append(o.Depths, depthCost{
			Depth: o.depths[i], Messages: o.messages, Seconds: summarize(seconds[i]),
			Written: (t.written() - before[i]) / int64(r.Samples), PeakRSS: t.memory().PeakRSS,
		})
		if t.err != nil {
			return t.err
		}
	}
	if shallow, deep := o.Depths[0], o.Depths[len(nodes)-1]; deep.Depth == depthDeep {
		r.atMost("time at depth against a shallow queue", deep.Seconds.Median/shallow.Seconds.Median, 1.3)
		r.atMost("bytes written at depth against a shallow queue", float64(deep.Written)/float64(shallow.Written), 1.3)
		r.below("MiB of RSS at depth", float64(deep.PeakRSS)/(1<<20), 256)
	}
	return nil
}

// pass publishes messages while it consumes as many.
func (o *capacityBench) pass(ctx context.Context, n *cluster) error {
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return n.fill(ctx, mixedMessages(o.messages, depthBodyMin, depthBodyMax)) })
	both.Go(func() error { return n.consume(ctx, ctx, drainOf(queueName(0), o.messages)) })
	return both.Wait()
}

func (o *capacityBench) measureDelayed(ctx context.Context, r *run) error {
	r.announce(plural(o.messages, "delayed message"))
	return r.withTrial(ctx, unscrubbed(), func(t *trial) {
		d := &delayedCost{Messages: o.messages, Empty: o.measureIdle(t, 0)}
		t.fill(queueName(0), o.scattered)
		d.Filled = o.measureIdle(t, o.messages)
		d.Restart = t.restart()
		d.Restarted = o.measureIdle(t, o.messages)
		if o.Delayed = d; d.Messages == delayedMessages {
			r.below("MiB of RSS while they wait", float64(max(d.Filled.RSS, d.Restarted.RSS))/(1<<20), 128)
			r.below("% of a core more than an empty node", 100*(max(d.Filled.Cores, d.Restarted.Cores)-d.Empty.Cores), 1)
			r.below("entries while they wait", float64(d.Filled.Entries+d.Restarted.Entries), 1)
		}
	})
}

// scattered yields messages whose delays are scattered over a day, so that no two neighbours share a deadline.
func (o *capacityBench) scattered(yield func(client.Message) bool) {
	body := new(load.Bodies).Next(smallBody)
	for i := range time.Duration(o.messages) {
		if !yield(client.Message{Bytes: body, Delay: 24*time.Hour + i*53_398_117%86_400_000*time.Millisecond}) {
			return
		}
	}
}

func memoryOf(t *trial) idleCost {
	used := t.memory()
	return idleCost{RSS: used.RSS, PeakRSS: used.PeakRSS}
}

// measureIdle lets the node rest, and then measures it for as long again. It checks the count of delayed messages.
func (o *capacityBench) measureIdle(t *trial, delayed int) idleCost {
	check := func(q replica) error {
		return failIf(q.Live.Delayed != uint64(delayed),
			"the queue has %d delayed messages, want %d", q.Live.Delayed, delayed)
	}
	t.pause(o.rest)
	before, cores, after, c := t.verify(check), t.idleCores(o.rest), t.verify(check), memoryOf(t)
	c.Cores, c.Entries = cores, after-before
	return c
}

func (o *capacityBench) measureKeys(ctx context.Context, r *run) error {
	want := uint64(o.keys)
	spec := clusterSpec{queues: 1, replicas: o.replicas, deduplication: control.Deduplication{
		Keys: want, Window: control.Duration(24 * time.Hour),
	}}
	key := func(i int) string { return "00000000-0000-4000-8000-" + strconv.Itoa(1e11+i) } // as long as a UUID
	r.announce(plural(o.keys, "idempotency key"))
	return r.withTrial(ctx, spec, func(t *trial) {
		k := &keysCost{Keys: o.keys, Replicas: o.replicas}
		k.PlainRate, k.Plain = o.publishKeys(t, func(int) string { return "" })
		k.KeyedRate, k.Filled = o.publishKeys(t, key)
		for _, x := range t.n.Nodes {
			t.do(x.Kill)
		}
		t.do(func() error { return errors.Join(t.n.Start(t.n.Nodes...), t.n.awaitLeaders(ctx)) })
		t.pause(o.rest)
		k.Restarted = memoryOf(t)
		k.RepeatRate, _ = o.publishKeys(t, key)
		t.verify(func(q replica) error {
			return failIf(q.Live.Keys != want || q.Live.Repeats != want || q.Live.In != 2*want,
				"not each of the %d keys was remembered: %+v", want, q.Live)
		})
		if o.Keys = k; k.Keys == targetKeys {
			r.below("MiB of RSS of a node that remembers them", float64(max(k.Filled.RSS, k.Restarted.RSS))/(1<<20), 100)
		}
	})
}

// publishKeys publishes a message for each key, and purges them. It returns their rate, and the memory afterwards.
func (o *capacityBench) publishKeys(t *trial, key func(int) string) (rate float64, _ idleCost) {
	body, took := new(load.Bodies).Next(smallBody), time.Duration(0)
	for first := 0; first < o.keys && t.err == nil; first += keysBatch {
		began := time.Now()
		t.fill(queueName(0), func(yield func(client.Message) bool) {
			for i := first; i < min(first+keysBatch, o.keys); i++ {
				if !yield(client.Message{Bytes: body, IdempotencyKey: key(i)}) {
					return
				}
			}
		})
		if took += time.Since(began); t.err == nil {
			_, t.err = t.n.admins[0].Purge(t.ctx, queueName(0), false)
		}
	}
	t.pause(o.rest)
	return float64(o.keys) / took.Seconds(), memoryOf(t)
}

func (o *capacityBench) measureConnections(ctx context.Context, r *run) error {
	spec, scheme := clusterSpec{queues: 1, replicas: 1, amqp: true}, "amqp:"
	var config *tls.Config
	if !o.plaintext {
		files, err := testca.WritePeerFiles(r.dir)
		if err != nil {
			return err
		}
		root, err := os.ReadFile(files.Root)
		if err != nil {
			return err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(root)
		config, scheme = &tls.Config{RootCAs: roots}, "amqps:"
		spec.configure = func(_ *testbed.Node, file testbed.NodeFile) {
			file["https"], file["certificate"] = "127.0.0.1:0", map[string]string{"chain": files.Cert, "key": files.Key}
		}
	}
	r.announce(plural(o.connections, "idle connection"))
	return r.withTrial(ctx, spec, func(t *trial) {
		const atOnce = 32
		c := &connectionsCost{Connections: o.connections, TLS: !o.plaintext, RSSBefore: t.memory().RSS}
		body, open := new(load.Bodies).Next(smallBody), make([]*amqp.Idle, o.connections)
		t.do(func() error { // after a failure, the connections end with the node
			return forEach(len(open), atOnce, func(i int) (err error) {
				open[i], err = amqp.DialIdle(strings.Replace(t.n.urls[0], "amqp:", scheme, 1), config, queueName(0), body)
				return err
			})
		})
		cores, idle := t.idleCores(o.rest), t.memory()
		c.Cores, c.RSS, c.PeakRSS = cores, idle.RSS, idle.PeakRSS
		t.do(func() error { return forEach(len(open), atOnce, func(i int) error { return open[i].Close() }) })
		if o.Connections = c; o.connections == targetConnections {
			r.below("MiB of peak RSS of their node", float64(c.PeakRSS)/(1<<20), 256)
		}
	})
}
