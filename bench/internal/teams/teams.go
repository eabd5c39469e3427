// Package teams is `bench teams`, which measures one team's latency while another floods the cluster.
//
// bench teams runs two teams on three nodes. It first measures the cluster's capacity in small messages and in bodies
// of 1 MiB. One team gets limits of a fifth of each, spread over the nodes, and a quota that its rate fills in a fifth
// of a phase. It then floods each node over AMQP with small messages, large bodies, fan-outs to 16 queues, declares and
// new connections.
//
// The other team publishes and consumes at a steady rate over QUIC. Until a node is killed, it also connects over AMQP
// up to ten times a second, declares a queue, and publishes to it.
//
//   - warm-up, usual. The flooder: is idle.
//   - flood. The flooder: also consumes, and has had one phase to use up its bursts. Target: twice the other team's
//     usual p99 at most.
//   - full quota. The flooder: no longer consumes. Target: the same, and its bytes within the manual's overshoot.
//   - failover. The flooder: fills its purged queues again while a node is killed. Target: its bytes.
//   - no control group. The flooder: fills a queue with one replica again, on the last node. Target: its bytes.
//
// The other team must get no refusal in any phase. The bytes are those that the queues' leaders report.
package teams

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/flood"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/latency"
)

// Bench holds the flags of the command.
type Bench struct {
	kinds []string
	phase time.Duration
	rate  float64
}

const (
	teamsNodes = 3
	// floodShare is the part of the cluster's capacity that the flooder's limits allow.
	floodShare = 5
	// The names of the two teams' clients and virtual hosts.
	flooder, neighbour = "shop", "calm"
	// floodQueues is the flooder's quota of queues, and floodConnections its limit on each node.
	floodQueues, floodConnections = 64, 20
	visitPause                    = 100 * time.Millisecond
)

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("teams", "One team's latency and refusals while another floods within its limits and its quota")
	f.SomeOf(&o.kinds, "flood", flood.Kinds, "what the flood consists of")
	f.Period(&o.phase, "phase", 15*time.Second, "length of each phase")
	f.Factor(&o.rate, "rate", 200, "messages a second of the team that behaves")
	f.Gate("")
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	spec := cluster.Spec{Queues: 1, Replicas: teamsNodes, AMQP: true}
	r.Announce("capacity")
	messages, err := o.capacity(ctx, r, spec, "messages")
	if err != nil {
		return err
	}
	bodies, err := o.capacity(ctx, r, spec, "bodies")
	if err != nil {
		return err
	}
	const part = floodShare * teamsNodes
	limits := control.ClientLimits{
		Connections: floodConnections, Consumers: floodConnections,
		MessagesPerSecond: max(uint64(messages/part), 1), BytesPerSecond: max(uint64(bodies*flood.LargeBytes/part), 1),
	}
	r.Figure("capacity, small messages a second", messages)
	r.Figure("capacity, MiB a second in large bodies", bodies*flood.LargeBytes/(1<<20))
	r.Figure("flooder's limit on each node, messages a second", float64(limits.MessagesPerSecond))
	r.Figure("flooder's limit on each node, MiB a second", float64(limits.BytesPerSecond)/(1<<20))
	return cluster.WithTrial(ctx, r, spec, func(t *cluster.Trial) {
		(&teamsTrial{Trial: t, Bench: o, run: r, limits: limits, stored: make(map[string]uint64)}).phases()
	})
}

// capacity returns how many messages of a kind a client without limits gets confirmed in a second, with consumers.
func (o *Bench) capacity(ctx context.Context, r *runner.Run, spec cluster.Spec, kind string) (rate float64, _ error) {
	err := cluster.WithTrial(ctx, r, spec, func(t *cluster.Trial) {
		urls := addTeam(t, flooder, nil)
		t.Do(func() error { return flood.Declare(ctx, urls) })
		if t.Err != nil {
			return
		}
		defer flood.Consume(ctx, urls, flood.Queues(teamsNodes)).Stop()
		f := flood.Start(ctx, urls, []string{kind}, false)
		defer f.Stop()
		t.Await(time.Minute, func() error { return runner.FailIf(f.Confirmed.Load() == 0, "no message is confirmed") })
		before := f.Confirmed.Load()
		seconds := t.Elapsed(func() error { return load.Pause(ctx, o.phase/2) })
		rate = float64(f.Confirmed.Load()-before) / seconds
	})
	return rate, runner.Within("capacity", err)
}

// addTeam adds a client with all permissions on the virtual host of its name, and returns its URL for each node.
func addTeam(t *cluster.Trial, name string, limits *control.ClientLimits) (urls []string) {
	token, own := control.TokenPrefix+rand.Text(), []string{name + "/*"}
	put(t, adminclient.NewManifest(control.KindClient, name, control.ClientSpec{
		Publish: own, Consume: own, Admin: own, Limits: limits,
		Exchanges: control.ExchangePermissions{Publish: own, Consume: own, Admin: own},
		Tokens:    []control.Token{{Name: "bench", Hash: control.HashToken(token)}},
	}))
	for _, x := range t.Cluster.Nodes {
		urls = append(urls, x.AMQPURL(url.UserPassword(name, token))+"/"+name)
	}
	return urls
}

// put applies a manifest. It tries again while a new cluster raises its version.
func put(t *cluster.Trial, m *adminclient.Manifest) {
	t.Await(time.Minute, func() error {
		_, err := t.Cluster.Admins[0].Apply(t.Ctx, m, adminclient.ChangeOptions{})
		return err
	})
}

// teamsTrial is the measurement with both teams.
type teamsTrial struct {
	*cluster.Trial
	*Bench
	run    *runner.Run
	limits control.ClientLimits
	quota  uint64            // bytes
	stored map[string]uint64 // the last known bytes of each of the flooder's queues

	refusals []error // of the team that behaves
}

// neighbourAlone is a queue with one replica, which works without the control group.
const neighbourAlone = neighbour + "/" + flood.Alone

func (t *teamsTrial) phases() {
	t.quota = max(t.limits.BytesPerSecond*teamsNodes*uint64(t.phase/time.Millisecond)/5000, 8*flood.LargeBytes)
	calm, urls := addTeam(t.Trial, neighbour, nil), addTeam(t.Trial, flooder, &t.limits)
	put(t.Trial, adminclient.NewManifest(control.KindQuota, flooder,
		control.QuotaSpec{Match: flooder + "/*", Queues: floodQueues, Bindings: floodQueues, Bytes: t.quota}))
	t.Do(func() error { return flood.Declare(t.Ctx, urls) })
	first := control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{t.Cluster.Nodes[0].Name}}}
	for _, name := range []string{flooder + "/" + flood.Alone, neighbourAlone} {
		t.Apply(name, first)
		t.Await(time.Minute, func() error { return testbed.QueueReady(t.Ctx, t.Cluster.Admins[0], name) })
	}
	t.AwaitLeaders()
	c := t.Dial(0)
	if t.Err != nil {
		return
	}
	t.observe("warm-up", c, cluster.QueueName(0), calm,
		nil) // the new cluster still places its queues and flushes their files
	usual := t.observe("usual", c, cluster.QueueName(0), calm, nil)

	consumers := flood.Consume(t.Ctx, urls, append(flood.Queues(teamsNodes), flood.Alone))
	f := flood.Start(t.Ctx, urls, t.kinds, true)
	defer f.Stop()
	t.Pause(t.phase) // the flooder uses up what an idle client may use at once
	t.compare("flood", t.observe("flood", c, cluster.QueueName(0), calm, nil), usual)
	t.floodFigures(f)

	consumers.Stop()
	t.compare("full quota", t.observe("full quota", c, cluster.QueueName(0), calm, nil), usual)
	t.checkBytes("full quota")

	t.observe("failover", c, cluster.QueueName(0), nil, func() {
		t.purge(slices.Collect(maps.Keys(t.stored))...)
		t.Kill(2)
	})
	t.checkBytes("failover")

	t.Kill(1)
	t.observe("no control group", c, neighbourAlone, nil, func() { t.purge(flooder + "/" + flood.Alone) })
	t.checkBytes("no control group")
	t.Do(func() error { return t.Cluster.Start(t.Cluster.Nodes[1:]...) })

	for _, err := range t.refusals[:min(len(t.refusals), 5)] {
		t.run.Announce(fmt.Sprint("the other team got: ", err))
	}
	t.run.AtMost("refusals and failures of the other team", float64(len(t.refusals)), 0)
}

// observe measures the other team for one phase, which begins with an optional event. It returns the latency of the
// confirms. Unless urls is nil, the team also makes visits.
func (t *teamsTrial) observe(name string, c *client.Client, queue string, urls []string, event func()) latency.Summary {
	t.run.Announce(name)
	p := cluster.Get(t.Trial, func() (*latency.Probe, error) {
		return latency.Start(t.Ctx, c, latency.Options{
			Queue: queue, Rate: t.rate, Bytes: flood.SmallBytes, Redelivery: event != nil,
			Producer: client.ProducerOptions{ID: name, Want: cluster.WantOf(1)},
		})
	})
	if t.Err != nil {
		return latency.Summary{}
	}
	if event != nil {
		event()
	}
	var visits []time.Duration
	var visiting sync.WaitGroup
	visiting.Go(func() { visits = t.visit(urls) })
	window := t.Pause(t.phase)
	visiting.Wait()
	ending, cancel := context.WithTimeout(t.Ctx, cluster.RecoveryTimeout)
	defer cancel()
	t.Do(func() error { return runner.Within("the other team's queue", p.End(ending)) })
	t.refusals = append(t.refusals, p.Errors()...)
	confirms := latency.Summarize(p.Within(window).Confirmed)
	t.run.Figure(name+": other team's confirms, p50 ms", report.Micros(confirms.P50)/1000)
	t.run.Figure(name+": other team's confirms, p99 ms", report.Micros(confirms.P99)/1000)
	if urls != nil {
		t.run.Figure(name+": other team's connect, declare and publish, p50 ms",
			report.Micros(latency.Summarize(visits).P50)/1000)
		t.run.Figure(name+": other team's connect, declare and publish, p99 ms",
			report.Micros(latency.Summarize(visits).P99)/1000)
	}
	return confirms
}

// visit makes visits to the nodes in turn for one phase, and returns how long each took.
func (t *teamsTrial) visit(urls []string) (took []time.Duration) {
	for end := time.Now().Add(t.phase); len(urls) > 0 && time.Now().Before(end) && load.Pause(t.Ctx, visitPause) == nil; {
		began := time.Now()
		if err := flood.Visit(t.Ctx, urls[len(took)%len(urls)]); err != nil {
			t.refusals = append(t.refusals, err)
		}
		took = append(took, time.Since(began))
	}
	return took
}

func (t *teamsTrial) compare(name string, got, usual latency.Summary) {
	t.run.AtMost(name+": other team's p99 against its usual p99", got.Ratio(usual), 2)
}

// floodFigures reports what the flood has achieved so far.
func (t *teamsTrial) floodFigures(f *flood.Flood) {
	seconds := 2 * t.phase.Seconds()
	var messages, bytes uint64
	t.Do(func() error {
		uses, err := t.Cluster.Admins[0].ClientUses(t.Ctx, flooder)
		for i := 0; err == nil && i < len(uses.Items); i++ {
			messages, bytes = messages+uses.Items[i].Messages, bytes+uses.Items[i].Bytes
		}
		return err
	})
	t.run.Figure("flood: flooder's messages a second", float64(messages)/seconds)
	t.run.Figure("flood: flooder's MiB a second", float64(bytes)/(1<<20)/seconds)
	t.run.Figure("flood: flooder's declares, binds and deletes a second", float64(f.Declares.Load())/seconds)
	t.run.Figure("flood: flooder's new connections a second", float64(f.Connections.Load())/seconds)
	t.run.Figure("flood: flooder's refused connections and declares a second", float64(f.Refusals.Load())/seconds)
}

func (t *teamsTrial) purge(queues ...string) {
	for _, name := range queues {
		t.Do(func() error {
			return testbed.Retry(t.Ctx, func() error {
				_, err := t.Cluster.Admins[0].Purge(t.Ctx, name, false)
				return err
			})
		})
	}
}

// checkBytes compares the flooder's bytes with its quota. It asks the queues' leaders, and not the quota. Nothing is
// consumed in these phases, so the end of one is its peak.
func (t *teamsTrial) checkBytes(name string) {
	for _, r := range t.Replicas() {
		if r.Live != nil && r.Live.Bytes > 0 && strings.HasPrefix(r.Queue, flooder+"/") {
			t.stored[r.Queue] = r.Live.Bytes + queue.MessageCost*r.Live.Present()
		} else if r.Live != nil {
			delete(t.stored, r.Queue)
		}
	}
	var sum uint64
	for _, bytes := range t.stored {
		sum += bytes
	}
	// The manual's overshoot. The reserve may be in use from the time when the flooder had consumers.
	reserves := teamsNodes * t.quota / 10
	others := (teamsNodes - 1) * min(t.limits.BytesPerSecond/2, t.quota)
	allowed := t.quota + others + reserves + teamsNodes*flood.LargeBytes
	t.run.Figure(name+": flooder's MiB", float64(sum)/(1<<20))
	t.run.AtMost(fmt.Sprintf("%s: flooder's bytes in %% of its quota of %s", name, report.MiB(int64(t.quota))),
		100*float64(sum)/float64(t.quota), 100*float64(allowed)/float64(t.quota))
}
