package broker_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/tier"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// clusterRig adds to a cluster the steps that many tests share.
type clusterRig struct{ *inprocess.Cluster }

func newCluster(t *testing.T, nodes int, options ...inprocess.Option) *clusterRig {
	t.Helper()
	return &clusterRig{inprocess.Start(t, nodes, options...)}
}

// only applies an option to the node with that name.
func only(name string, option inprocess.Option) inprocess.Option {
	return func(c *broker.Config) {
		if c.Name == name {
			option(c)
		}
	}
}

// atVersion makes a node act as a build that supports at most that cluster version.
func atVersion(version uint32) inprocess.Option {
	return func(c *broker.Config) { broker.SupportVersion(c, version) }
}

// on is the spec of a queue with a replica on each of the nodes.
func on(nodes ...string) control.QueueSpec {
	return control.QueueSpec{Replicas: len(nodes), Placement: control.PlacementSpec{Nodes: nodes}}
}

// metrics returns a node's metrics.
func (r *clusterRig) metrics(node int) string {
	r.T.Helper()
	text, err := r.Admin(node).Metrics(r.Ctx)
	r.Check(err)
	return text
}

// request sends a request to a node's admin port, for a test of the answer's status or text.
func (r *clusterRig) request(node int, method, path, body string) (status int, answer string) {
	r.T.Helper()
	res, err := r.Admin(node).Do(r.Ctx, adminclient.Request{Method: method, Path: path, Body: []byte(body)})
	if res.Status == 0 {
		r.T.Fatal(err)
	}
	return res.Status, string(res.Body)
}

// reported returns the counts of q as the first node's admin API reports them, or nil while no leader answers.
func (r *clusterRig) reported() *admin.Live {
	r.T.Helper()
	q, err := r.Admin(0).Queue(r.Ctx, "q")
	if _, refused := errors.AsType[*adminclient.Error](err); refused {
		return nil
	}
	r.Check(err)
	return q.Live
}

// statusOf is what GET /v1/cluster answers on a node.
func (r *clusterRig) statusOf(i int) admin.ClusterStatus {
	n := r.Nodes[i]
	ctx, cancel := context.WithTimeout(r.Ctx, 2*time.Second)
	defer cancel()
	c := admin.Cluster{Registry: n.Registry(), Facts: append([]admin.Facts{n.Local()}, n.Others(ctx)...)}
	return c.Status()
}

// awaitStatus waits until the status on a node is as wanted.
func (r *clusterRig) awaitStatus(i int, what string, ok func(admin.ClusterStatus) bool) {
	r.T.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for s := r.statusOf(i); !ok(s); s = r.statusOf(i) {
		if time.Now().After(deadline) {
			r.T.Fatalf("waiting for %s: %+v", what, s)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

const newest = control.MaxClusterVersion

func (r *clusterRig) awaitNewestVersion() {
	r.T.Helper()
	for i, n := range r.Nodes {
		r.awaitStatus(i, "the newest version", func(s admin.ClusterStatus) bool {
			return broker.ClusterVersionOf(n) == newest && s.ClusterVersion.Current == newest
		})
	}
}

// registered waits until a node knows the disks of all.
func (r *clusterRig) registered(i int) {
	r.T.Helper()
	r.Until("all disks are registered", func() bool {
		nodes := r.Nodes[i].Registry().Nodes
		return len(nodes) == len(r.Nodes) &&
			!slices.ContainsFunc(nodes, func(n control.Node) bool { return n.Status.Disk == "" })
	})
}

// placed returns a queue's placement when it is as wanted.
func (r *clusterRig) placed(queue string, ok func([]control.Replica) bool) []control.Replica {
	r.T.Helper()
	var q control.Queue
	r.Until("the placement of "+queue+" is as wanted", func() bool {
		q = r.Queue(queue)
		return q.Metadata.UID != 0 && ok(q.Status.Placement)
	})
	return q.Status.Placement
}

// allMade reports whether every replica of a placement was created.
func allMade(rows []control.Replica) bool {
	return !slices.ContainsFunc(rows, func(p control.Replica) bool { return !p.Made })
}

// ledBy makes a queue of three replicas that a node leads, and waits until it does.
func (r *clusterRig) ledBy(queue string, i int) {
	r.T.Helper()
	name := r.Configs[i].Name
	r.MakeQueue(queue, control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: name}})
	r.Until(name+" leads "+queue, func() bool {
		live, ok := r.Nodes[i].Live(r.Queue(queue).Metadata.UID)
		return ok && live.Leader == name
	})
}

// awaitLive waits until the counts of a queue's leader are as wanted, and returns that node.
func (r *clusterRig) awaitLive(queue, what string, ok func(admin.Live) bool) (leader int) {
	r.T.Helper()
	r.Until(queue+": "+what, func() bool {
		leader = slices.IndexFunc(r.Nodes, func(n *broker.Node) bool {
			return n != nil && slices.ContainsFunc(n.Local().Groups, func(g admin.Group) bool {
				return g.Queue == queue && g.Live != nil && ok(*g.Live)
			})
		})
		return leader >= 0
	})
	return leader
}

// setClient applies a client with the key of that name, or deletes it if spec is nil.
func (r *clusterRig) setClient(name, key string, spec *control.ClientSpec) {
	r.T.Helper()
	m := control.Mutation{Verb: control.Delete, Kind: control.KindClient, Name: name}
	if spec != nil {
		m.Verb, m.Client = control.Apply, new(*spec)
		m.Client.Fingerprint = r.Identity(key).Fingerprint().String()
	}
	for again := false; ; again = true {
		res, err := r.Any().Mutate(r.Ctx, m)
		switch {
		case r.Ctx.Err() != nil:
			r.T.Fatal(res.Err, err)
		case err != nil || res.Err != nil && res.Err.Reason == control.Unsafe: // no leader or cluster version yet
		case res.Err == nil || again && res.Err.Reason == control.NotFound:
			return
		default:
			r.T.Fatal(res.Err)
		}
	}
}

// publishOne publishes a message under a producer id, and returns its sequence.
func (r *clusterRig) publishOne(c *client.Client, queue, id string, body []byte) uint64 {
	r.T.Helper()
	p := r.Producer(c, queue, client.ProducerOptions{ID: id, Want: flushed})
	res, err := p.Publish(r.Ctx, client.Message{Body: bytes.NewReader(body), Length: int64(len(body))})
	if err := errors.Join(err, p.Close(r.Ctx)); err != nil || res.Outcome != client.OK {
		r.T.Fatalf("%+v, %v", res, err)
	}
	return res.Seq
}

// publish publishes n messages, of which the first is number from.
func (r *clusterRig) publish(p *client.Producer, from, n int) {
	r.T.Helper()
	for i := range n {
		r.Publish(p, client.Message{Bytes: fmt.Append(nil, "message ", from+i)})
	}
}

// keepPublishing publishes messages from number from on, at least one, until stop is called. stop returns the number
// after the last one.
func (r *clusterRig) keepPublishing(p *client.Producer, from int, seen func(client.Result)) (stop func() int) {
	var load sync.WaitGroup
	var stopped atomic.Bool
	next := from
	load.Go(func() {
		for ; next == from || !stopped.Load(); next++ {
			res, err := p.Publish(r.Ctx, client.Message{Bytes: fmt.Append(nil, "message ", next)})
			if err != nil || res.Outcome != client.OK {
				r.T.Errorf("message %d: %+v, %v", next, res, err)
				return
			}
			seen(res)
			time.Sleep(tier.Size(r.T, 30*time.Millisecond, 0))
		}
	})
	r.T.Cleanup(load.Wait)
	return func() int {
		stopped.Store(true)
		load.Wait()
		return next
	}
}

// consume takes what is in a queue, n messages, and accepts them.
func (r *clusterRig) consume(c *client.Client, queue string, n int) (bodies []string) {
	r.T.Helper()
	if n == 0 {
		return nil
	}
	k := r.Consumer(c, queue, client.ConsumerOptions{Subscription: "s"})
	defer k.Close()
	settled, seen := 0, map[uint64]bool{}
	for d := range r.Each(k.Deliveries(r.Ctx)) {
		b := r.Body(d)
		if !seen[d.Offset] {
			seen[d.Offset] = true
			bodies = append(bodies, string(b))
		}
		var refused *wire.Error
		err := d.Accept(r.Ctx)
		switch {
		case err == nil:
			settled++
		case errors.As(err, &refused) && (refused.Code == wire.NoQuorum || refused.Code == wire.LeaderChanged):
			// In the moment of a change of leaders: it comes again.
		default:
			r.T.Fatal(err)
		}
		if settled == n {
			break
		}
	}
	return bodies
}

// consumeNumbered consumes the messages with the numbers below n, which must come once and in order.
func (r *clusterRig) consumeNumbered(c *client.Client, queue string, n int) {
	r.T.Helper()
	got := r.consume(c, queue, n)
	if len(got) != n {
		r.T.Fatalf("%s: %d messages of %d", queue, len(got), n)
	}
	for i, body := range got {
		if body != fmt.Sprint("message ", i) {
			r.T.Fatalf("%s: message %d of %d is %q", queue, i, n, body)
		}
	}
}

// logCapture keeps the lines of a node's log.
type logCapture struct {
	mu    sync.Mutex
	lines []string // guarded by mu
}

// attach is the option that makes a node log here.
func (j *logCapture) attach(c *broker.Config) { c.Log = slog.New(slog.NewTextHandler(j, nil)) }

func (j *logCapture) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, string(b))
	return len(b), nil
}

func (j *logCapture) String() string { return strings.Join(j.with(), "") }

// with returns the lines that have all of some texts.
func (j *logCapture) with(texts ...string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(j.lines), func(line string) bool {
		return slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(line, s) })
	})
}

// damageOf returns the lines that report a damaged replica of a queue.
func (j *logCapture) damageOf(queue string) []string {
	return j.with(`msg="replica damaged"`, " queue="+queue+" ")
}
