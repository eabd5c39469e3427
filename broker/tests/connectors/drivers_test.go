//go:build full

package connectors_test

import (
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// bridgeRig is a cluster without a directory for connectors, beside a fake broker.
type bridgeRig struct {
	*rig.Cluster
	other *fakeBroker
}

func newBridgeRig(t *testing.T, nodes int, options ...inprocess.Option) bridgeRig {
	t.Helper()
	other := newFakeBroker()
	options = append(options, inprocess.AdminPort, func(c *broker.Config) { c.Drivers = []driver.Driver{other} })
	return bridgeRig{rig.NewCluster(t, nodes, options...), other}
}

// fakeSpec returns a valid spec for queue q. node may be "".
func fakeSpec(direction, node string) control.ConnectorSpec {
	spec := control.ConnectorSpec{
		Protocol: "fake", Direction: direction, Address: "fake://broker", Queue: "q",
		Evidence: "stored:flushed", Loss: "none",
	}
	if direction == "sink" {
		spec.Evidence, spec.Loss = "stored:written", "duplicates,power-cut"
	}
	if node != "" {
		spec.Policy = map[string]string{"node": node}
	}
	return spec
}

// activity waits until a node reports an activity of a connector for which holds is true, and returns the connector.
func (r bridgeRig) activity(node int, name string, holds func(*status.ConnectorActivity) bool) (k *status.Connector) {
	r.T.Helper()
	r.Until("the activity of "+name+" is as wanted", func() bool {
		var err error
		k, err = r.Admin(node).Connector(r.Ctx, name)
		return err == nil && k.Activity != nil && holds(k.Activity)
	})
	return k
}

// pass lets the fake broker offer n more messages, and waits until all have come back through a sink.
func (r bridgeRig) pass(n uint64) {
	r.T.Helper()
	r.other.with(func() { r.other.offered += n })
	r.Until("all messages have passed", func() (done bool) {
		r.other.with(func() { done = r.other.acked == r.other.offered && uint64(len(r.other.received)) == r.other.offered })
		return done
	})
}

func TestConnectorActivityAndControlOutage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBridgeRig(t, 3)
		r.MakeQueue("q", rig.On("n1"))
		r.Connect("in", fakeSpec("source", "n1"))
		r.Connect("out", fakeSpec("sink", "n1"))
		r.pass(20)
		for node := range r.Nodes {
			a := r.activity(node, "out", func(a *status.ConnectorActivity) bool { return a.Messages >= 20 }).Activity
			slices.Sort(a.Losses)
			if a.Node != "n1" || a.Evidence != "stored:written" || !strings.Contains(a.Basis, fakeBasis) ||
				!slices.Equal(a.Losses, []string{"duplicates", "power-cut"}) || a.Bytes < 31 {
				t.Errorf("node %d reports %+v", node, a)
			}
		}
		r.activity(0, "in", func(a *status.ConnectorActivity) bool { return a.Messages == 20 })
		scrape := r.Metrics(0)
		for _, line := range []string{
			`weida_connector_messages_total{connector="in"} 20`, `weida_connector_up{connector="in"} 1`,
		} {
			if !strings.Contains(scrape, line+"\n") {
				t.Errorf("the metrics lack %s", line)
			}
		}
		r.Becomes("out", control.Ready)
		_, got := r.Request(0, "GET", "/v1/connectors/out", "")
		if status, answer := r.Request(0, "PUT", "/v1/connectors/out?dryRun=1", got); status == http.StatusBadRequest {
			t.Errorf("a connector with its activity cannot be applied: %s", answer)
		}

		r.Stop(1, 2)
		r.pass(20)
		r.Stop(0) // it also starts without a majority
		r.Start(0)
		r.pass(20)
		r.other.with(func() {
			if len(r.other.names) != 2 {
				t.Errorf("two connectors had the names %v", r.other.names)
			}
		})
	})
}

func TestConnectorLeavesADrainedNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBridgeRig(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.Connect("in", fakeSpec("source", ""))
		r.Connect("out", fakeSpec("sink", ""))
		r.pass(20)
		from := r.activity(0, "in", func(*status.ConnectorActivity) bool { return true }).Activity.Node
		r.Change(control.Mutation{Verb: control.NodeDrain, Kind: control.KindNode, Name: from})
		for _, name := range []string{"in", "out"} {
			r.activity(0, name, func(a *status.ConnectorActivity) bool { return a.Node != from && a.Phase == control.Ready })
		}
		r.pass(20)
		r.Until("the queue has stored each message once", func() bool {
			live := r.Reported()
			return live != nil && live.In == 40
		})
		r.other.with(func() {
			if len(r.other.names) != 2 {
				t.Errorf("two connectors had the names %v", r.other.names)
			}
		})
	})
}

// A deleted source removes its producers. If it is created again, the other broker sees a new name.
func TestDeletedSourceLeavesNothing(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBridgeRig(t, 1)
		r.MakeQueue("q", control.QueueSpec{})
		for round := 1; round <= 2; round++ {
			r.Connect("in", fakeSpec("source", ""))
			r.other.with(func() { r.other.offered++ })
			r.activity(0, "in", func(a *status.ConnectorActivity) bool { return a.Messages > 0 })
			r.Stop(0) // the next process has not used the producer
			r.Start(0)
			r.activity(0, "in", func(a *status.ConnectorActivity) bool { return a.Phase == control.Ready })
			r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindConnector, Name: "in"})
			r.Until("the connector is gone", func() bool { return len(r.Any().Registry().Connectors) == 0 })
			if _, answer := r.Request(0, "GET", "/v1/queues/q/producers", ""); !strings.Contains(answer, `"items":[]`) {
				t.Errorf("the queue's producers are %s", answer)
			}
			r.other.with(func() {
				if len(r.other.names) != round {
					t.Errorf("%d connectors had the names %v", round, r.other.names)
				}
			})
		}
	})
}

func TestFailingConnectorDoesNotGrowTheControlLog(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBridgeRig(t, 1)
		r.other.with(func() { r.other.failing = true })
		r.MakeQueue("q", control.QueueSpec{})
		r.Connect("out", fakeSpec("sink", ""))
		r.Becomes("out", control.Degraded)
		before := r.Any().Registry().Connectors[0].Metadata.ResourceVersion
		k := r.activity(0, "out", func(a *status.ConnectorActivity) bool { return a.Attempts >= 5 && a.Reason != "" })
		if grew := k.Metadata.ResourceVersion - before; grew > 1 { // for the second reason
			t.Errorf("the status was written %d entries after its first error", grew)
		}
		if a, c := k.Activity, k.Status.Conditions; len(c) != 1 || c[0].Message != a.Message ||
			!strings.Contains(a.Message, "failed") || strings.Contains(a.Message, "\x1b") {
			t.Errorf("the conditions are %+v, and the activity is %+v", c, a)
		}
		if scrape := r.Metrics(0); !strings.Contains(scrape, "\nweida_connectors_failing 1\n") {
			t.Error("the metrics count no failing connector")
		}
		r.other.with(func() { r.other.failing = false })
		r.Becomes("out", control.Ready)
	})
}

func TestCredentialsInASpecAreRefusedAndNotRepeated(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const secret = "73914628501"
		said := new(rig.LogCapture)
		r := newBridgeRig(t, 1, func(c *broker.Config) {
			c.Log = slog.New(slog.NewTextHandler(said, &slog.HandlerOptions{Level: slog.LevelDebug}))
		})
		r.MakeQueue("q", control.QueueSpec{})
		for _, fields := range []string{
			`"protocol":"fake","address":"fake://me:SECRET@broker"`,
			`"protocol":"fake","address":"fake://SECRET@broker"`,
			`"protocol":"fake","address":"fake://me:SECRET/%zz@broker"`,
			`"protocol":"fake","address":"me:SECRET@broker"`,
			`"protocol":"fake","address":"fake://broker?token=SECRET"`,
			`"protocol":"fake","address":SECRET`,
			`"protocol":"pigeon","address":"fake://me:SECRET@broker"`,
			`"protocol":"fake","address":"fake://broker","policy":{"password":"SECRET"}`,
			`"protocol":"fake","address":"fake://broker","policy":{"token":SECRET}`,
			`"protocol":"fake","address":"fake://broker","policy":{"user":"me","passwordFile":"SECRET"}`,
			`"protocol":"fake","address":"fake://broker","policy":"password=SECRET"`,
			`"protocol":"fake","address":"fake://broker","password":"SECRET"`,
			`"protocol":"file","address":"fake://me:SECRET@broker"`,
		} {
			body := `{"metadata":{"name":"c"},"spec":{"direction":"source","queue":"q","evidence":"stored:flushed",` +
				`"loss":"none",` + strings.ReplaceAll(fields, "SECRET", secret) + `}}`
			for _, how := range []string{"PUT /v1/connectors/c", "PUT /v1/connectors/c?dryRun=1", "POST /v1/connectors"} {
				method, path, _ := strings.Cut(how, " ")
				if status, answer := r.Request(0, method, path, body); status != http.StatusBadRequest ||
					strings.Contains(answer, secret) {
					t.Errorf("%s with %s: %d %s", how, fields, status, answer)
				}
			}
		}
		r.Stop(0)
		if len(said.With("result=refused")) == 0 || len(said.With(secret)) > 0 {
			t.Errorf("the log has no audit record, or has the secret:\n%s", said)
		}
		r.Check(filepath.WalkDir(r.Dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			b, err := os.ReadFile(path)
			if strings.Contains(string(b), secret) {
				t.Errorf("%s has the secret", path)
			}
			return err
		}))
	})
}

// The queue's leader removes what the connectors' own node cannot, and spares the connector that still exists.
func TestConnectorDeletedWhileItsNodeIsDownLeavesNothing(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBridgeRig(t, 3)
		r.MakeQueue("q", rig.On("n1"))
		r.Connect("in", fakeSpec("source", "n3"))
		r.Connect("out", fakeSpec("sink", "n3"))
		r.Connect("stays", fakeSpec("sink", "n3"))
		r.pass(5)
		r.Becomes("out", control.Ready)
		stays := r.activity(0, "stays", func(a *status.ConnectorActivity) bool { return a.Phase == control.Ready })
		r.Stop(2)
		for _, path := range []string{"/v1/connectors/in", "/v1/connectors", "/v1/cluster"} {
			if _, answer := r.Request(0, "GET", path, ""); !strings.Contains(answer, "its node n3 does not answer") {
				t.Errorf("%s does not say that the connector's node is down: %s", path, answer)
			}
		}
		users := func(kind string) string {
			_, answer := r.Request(0, "GET", "/v1/queues/q/"+kind, "")
			return answer
		}
		r.Until("the queue has lost the streams", func() bool {
			return !strings.Contains(users("producers")+users("subscriptions"), `"connected":true`)
		})
		for _, name := range []string{"in", "out"} {
			r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindConnector, Name: name})
		}
		r.Until("one subscription is left", func() bool {
			return strings.Contains(users("producers"), `"items":[]`) && strings.Count(users("subscriptions"), "connector-") == 1
		})
		if left := users("subscriptions"); !strings.Contains(left, fmt.Sprintf(`"connector-%d"`, stays.Metadata.UID)) {
			t.Errorf("the subscriptions are %s", left)
		}
	})
}

// The queue is dormant at the deletion, and is then open for less time than lies between two periodic sweeps.
func TestDeletedConnectorLeavesNothingInADormantQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBridgeRig(t, 3, func(c *broker.Config) { c.CloseIdleAfter = 4 * time.Second })
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.On("n1"))
		r.Connect("in", fakeSpec("source", "n3"))
		r.Connect("out", fakeSpec("sink", "n3"))
		r.pass(5)
		r.Stop(2)
		dormant := func() bool { return rig.ReplicaOf(r.Nodes[0], "q") == nil }
		r.Until("the queue is dormant", dormant)
		for _, name := range []string{"in", "out"} {
			r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindConnector, Name: name})
		}
		time.Sleep(5 * time.Second)
		if l := r.Live("q"); !dormant() || l.Subscriptions != 1 {
			t.Fatalf("the deletion has opened the queue, or it lacks the subscription: %+v", l)
		}
		r.Request(0, "GET", "/v1/queues/q/producers", "")
		r.Until("the queue is dormant again", dormant)
		if l := r.Live("q"); l.Producers+l.Subscriptions != 0 {
			t.Errorf("the queue has %d producers and %d subscriptions", l.Producers, l.Subscriptions)
		}
	})
}
