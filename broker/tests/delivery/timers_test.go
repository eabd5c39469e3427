//go:build full

package delivery_test

import (
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// takeLease receives one message. It repeats a receive that a change of leader has cut off.
func takeLease(r *rig.Cluster, c *client.Client, name string) *client.Delivery {
	r.T.Helper()
	var last error
	for r.Ctx.Err() == nil {
		for d, err := range c.Receive(r.Ctx, name, client.ReceiveOptions{Max: 1, Wait: time.Minute}) {
			if last = err; err == nil {
				return d
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	r.T.Fatalf("%s delivered nothing: %v", name, last)
	return nil
}

// settleLease reports whether a settlement is known to have taken effect.
func settleLease(r *rig.Cluster, c *client.Client, name string, s client.Settlement) bool {
	codes, err := c.Settle(r.Ctx, name, []client.Settlement{s})
	return err == nil && codes[0] == wire.OK
}

// timerCase starts something on a queue of its own, and returns the check that follows the disturbance.
type timerCase struct {
	name   string
	policy control.DeliveryPolicy
	start  func(r *rig.Cluster, c *client.Client, name string) (finish func())
}

// timerWait is long enough for most deadlines to be pending when the disturbance begins.
const timerWait = time.Second

// comesAfter returns a check that one message becomes ready, and not before timerWait from began.
func comesAfter(r *rig.Cluster, name string, began time.Time) func() {
	return func() {
		r.Until(name+" is ready", func() bool { return r.Serving(name).Counts().Ready == 1 })
		if waited := time.Since(began); waited < timerWait {
			r.T.Errorf("%s: the message was ready after %v", name, waited)
		}
	}
}

var timerCases = []timerCase{
	{"single", control.DeliveryPolicy{SingleActiveConsumer: true}, startSingleActive},
	{"lease", control.DeliveryPolicy{AckTimeout: control.Duration(timerWait)}, startLongLease},
	{"delay", control.DeliveryPolicy{}, startDelay},
	{"ttl", control.DeliveryPolicy{TTL: control.Duration(timerWait)}, startTTL},
	{"ack-timeout", control.DeliveryPolicy{AckTimeout: control.Duration(timerWait)}, startAckTimeout},
	{"backoff", control.DeliveryPolicy{Backoff: control.Backoff{Initial: control.Duration(timerWait)}}, startBackoff},
}

func startLongLease(r *rig.Cluster, c *client.Client, name string) func() {
	r.Store(c, name, client.Message{})
	receipt := takeLease(r, c, name).Receipt()
	r.Until("the lease is extended", func() bool {
		if r.Serving(name).Counts().Ready > 0 { // the lease ended first
			receipt = takeLease(r, c, name).Receipt()
		}
		return settleLease(r, c, name, client.Settlement{Receipt: receipt, Extend: time.Hour})
	})
	return func() {
		r.Until("the lease is settled", func() bool {
			settleLease(r, c, name, client.Settlement{Receipt: receipt, Verb: wire.Accept})
			return r.Serving(name).Counts().Accepted == 1
		})
	}
}

func startDelay(r *rig.Cluster, c *client.Client, name string) func() {
	began := time.Now()
	r.Store(c, name, client.Message{Delay: time.Hour}, client.Message{Delay: timerWait})
	return comesAfter(r, name, began)
}

func startTTL(r *rig.Cluster, c *client.Client, name string) func() {
	began := time.Now()
	r.Store(c, name, client.Message{})
	return func() {
		r.Until("the message expires", func() bool { return r.Serving(name).Counts().Expired == 1 })
		if waited := time.Since(began); waited < timerWait {
			r.T.Errorf("the message expired after %v", waited)
		}
	}
}

func startAckTimeout(r *rig.Cluster, c *client.Client, name string) func() {
	r.Store(c, name, client.Message{})
	began := time.Now()
	takeLease(r, c, name)
	return comesAfter(r, name, began)
}

func startBackoff(r *rig.Cluster, c *client.Client, name string) func() {
	r.Store(c, name, client.Message{})
	release := client.Settlement{Receipt: takeLease(r, c, name).Receipt(), Verb: wire.Release}
	began := time.Now()
	r.Until("the message returns", func() bool {
		return settleLease(r, c, name, release) || r.Serving(name).Counts().Unsettled == 0
	})
	return comesAfter(r, name, began)
}

// startSingleActive attaches two consumers that settle nothing. After the disturbance one of them gets all messages,
// and the other takes over when that one leaves.
func startSingleActive(r *rig.Cluster, c *client.Client, name string) func() {
	consumers := map[string]*client.Consumer{}
	for _, id := range []string{"a", "b"} {
		k := r.Consumer(c, name, client.ConsumerOptions{Subscription: id, Patience: inprocess.Timeout})
		consumers[id] = k
		r.T.Cleanup(k.Close)
		go func() { // ends with the consumer
			for _, err := range k.Deliveries(r.Ctx) {
				if err != nil {
					return
				}
			}
		}()
	}
	const messages = 6
	holder := func(not string) (id string) {
		r.Until("one consumer has all messages", func() bool {
			var list []queue.SubscriptionInfo
			r.Serving(name).Read(func(s *queue.State) { list = s.ListSubscriptions() })
			i := slices.IndexFunc(list, func(s queue.SubscriptionInfo) bool { return s.Unsettled == messages && s.ID != not })
			if i >= 0 {
				id = list[i].ID
			}
			return i >= 0
		})
		return id
	}
	return func() {
		r.Until("both consumers are back", func() bool { return r.Serving(name).Stats().Consumers == 2 })
		r.Store(c, name, make([]client.Message, messages)...)
		first := holder("")
		consumers[first].Close()
		holder(first)
	}
}

// Deadlines, leases and the policy outlast the node or the group that began them. No client has to wake the queue.
func TestTimersSurvive(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	apply := func(r *rig.Cluster, replicas int) {
		specOf := func(c timerCase) control.QueueSpec {
			spec := control.QueueSpec{Replicas: replicas, Delivery: c.policy}
			if replicas > 1 {
				spec.Placement.PreferredLeader = "n1"
			}
			return spec
		}
		for _, c := range timerCases { // all queues change at the same time
			r.ApplyQueue(c.name, specOf(c))
		}
		for _, c := range timerCases {
			r.MakeQueue(c.name, specOf(c))
		}
	}
	for name, c := range map[string]struct {
		nodes, replicas int
		disturb         func(*rig.Cluster)
	}{
		"a restart":            {1, 1, func(r *rig.Cluster) { r.Restart(0) }},
		"the leader's end":     {3, 3, func(r *rig.Cluster) { r.Stop(0) }},
		"a change of replicas": {3, 1, func(r *rig.Cluster) { apply(r, 3); apply(r, 1) }},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := rig.NewCluster(t, c.nodes)
			r.AwaitNewestVersion()
			apply(r, c.replicas)
			conn := r.Client()
			var checks []func()
			for _, k := range timerCases {
				checks = append(checks, k.start(r, conn, k.name))
			}
			c.disturb(r)
			for _, finish := range slices.Backward(checks) {
				finish()
			}
		})
	}
}

// A queue that waits for a delay appends nothing and quiesces. Its timer wakes it.
func TestWaitingQueueIsQuiescent(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.AwaitNewestVersion()
		policy := control.DeliveryPolicy{AckTimeout: control.Duration(time.Hour)}
		r.MakeQueue("q", control.QueueSpec{Replicas: 3, Delivery: policy})
		const delay = 4 * time.Second
		r.Store(r.Client(), "q", client.Message{Delay: time.Hour}, client.Message{Delay: delay})
		quiescent := func() bool {
			return !slices.ContainsFunc(r.Nodes, func(n *broker.Node) bool {
				q := rig.ReplicaOf(n, "q")
				return q == nil || !q.Group().Status().Replication.Quiesced
			})
		}
		r.Until("the queue quiesces", quiescent)
		before := r.Serving("q").Group().Status().Marks
		r.Until("the delay ends", func() bool { return r.Serving("q").Counts().Ready == 1 })
		r.Until("the queue quiesces again", quiescent)
		if after := r.Serving("q").Group().Status().Marks; after.Term == before.Term && after.Written > before.Written+1 {
			t.Errorf("one deadline took %d entries", after.Written-before.Written)
		}
		if k := r.Serving("q").Counts(); k.Delayed != 1 {
			t.Errorf("%+v", k)
		}
	})
}
