//go:build full

package admin_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// Connecting, publishing and consuming never make a queue.
func TestNothingIsDeclared(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		before := r.Nodes[0].Registry().Version
		for _, first := range []wire.Frame{
			&wire.OpenProducer{Queue: "nope", Want: wire.Accepted()}, &wire.OpenConsumer{Queue: "nope"},
			&wire.OpenPeek{Queue: "nope"}, &wire.Unsubscribe{Queue: "nope", Subscription: "s"}, &wire.Retire{Queue: "nope"},
		} {
			r.Ask(first).End(wire.UnknownQueue)
		}
		if after := r.Nodes[0].Registry().Version; after != before {
			t.Errorf("the control log went from %d to %d", before, after)
		}
	})
}

// Queues survive the node with their ids and their messages; a stale expectation changes nothing.
func TestRegistrySurvives(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
		before := r.Queue("demo")
		r.Reopen()
		after := r.Queue("demo")
		if after.Metadata != before.Metadata || after.Status.Phase != control.Ready {
			t.Errorf("%+v, was %+v", after, before)
		}
		if p := after.Status.Placement; len(p) != 1 || !p[0].Owner || p[0].Node != r.Nodes[0].Fingerprint().String() {
			t.Errorf("placement %+v", p)
		}
		stale := before.Metadata.ResourceVersion - 1
		result, err := r.Nodes[0].Mutate(r.Ctx, control.Mutation{
			Verb: control.Apply, Kind: control.KindQueue, Name: "demo", Expected: &stale,
			Queue: &control.QueueSpec{Limits: control.QueueLimits{Messages: 1}},
		})
		if err != nil || result.Err == nil || result.Err.Reason != control.Conflict {
			t.Errorf("%+v, %v", result, err)
		}
		r.DemoConsumer("s", 1).Get(0, 1, "x")
	})
}

// A queue that is deleted takes nothing new, serves what is there until the deadline, ends its streams
// with the reason, leaves no file, and shares nothing with the next of its name.
func TestDeleteAndMakeAgain(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.Named("p")
		p.Say(1, 1, "old")
		p.StoredAt(1, 0)
		p.Say(2, 1, "older")
		p.StoredAt(2, 1)
		c := r.DemoConsumer("s", 1)
		d := c.Get(0, 1, "old")
		dir := r.GroupDir(0, "demo")
		old := r.Queue("demo")
		r.Change(rig.Remove("demo", time.Hour))
		p.Say(3, 3, "late")
		p.Refused(3, wire.QueueClosing)
		r.Ask(&wire.OpenProducer{Queue: "demo", Want: wire.Accepted()}).End(wire.QueueClosing)
		c.Settle(d, wire.Accept, wire.OK) // consumers go on
		again := r.DemoConsumer("t", 1)
		again.Get(1, 1, "older")
		result, err := r.Nodes[0].Mutate(r.Ctx, control.Mutation{
			Verb: control.Create, Kind: control.KindQueue, Name: "demo", Queue: &control.QueueSpec{},
		})
		if err != nil || result.Err == nil {
			t.Errorf("made beside its deletion: %+v, %v", result, err)
		}
		r.Change(rig.Remove("demo", time.Millisecond)) // the end of draining comes nearer
		c.End(wire.QueueDeleted)
		again.End(wire.QueueDeleted)
		p.End(wire.QueueDeleted)
		r.AwaitGone("demo")
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is still there: %v", dir, err)
		}
		r.Ask(&wire.OpenConsumer{Queue: "demo"}).End(wire.UnknownQueue)
		r.Reopen()
		r.Ask(&wire.OpenConsumer{Queue: "demo"}).End(wire.UnknownQueue)
		r.MakeQueue("demo", control.QueueSpec{})
		made := r.Queue("demo")
		if made.Metadata.UID <= old.Metadata.UID || made.Metadata.Generation != 1 {
			t.Errorf("%+v after %+v", made.Metadata, old.Metadata)
		}
		p = r.Named("p")
		if p.Opened.Next != 1 {
			t.Errorf("the producer is known: %+v", p.Opened)
		}
		p.Say(1, 1, "new")
		p.StoredAt(1, 0)
		r.DemoConsumer("s", 5).Get(0, 1, "new")
	})
}

// A deletion that was committed just before the node stopped continues after the restart.
func TestDeletionGoesOn(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
		r.Change(rig.Remove("demo", time.Hour))
		r.Reopen()
		q := r.Queue("demo")
		if q.Status.Phase != control.Deleting && q.Metadata.DeletionTimestamp == 0 {
			t.Fatalf("%+v", q)
		}
		c := r.DemoConsumer("s", 1)
		c.Settle(c.Get(0, 1, "x"), wire.Accept, wire.OK) // drained: it need not wait for the deadline
		r.AwaitGone("demo")
	})
}

// Many queues come and go side by side, one entry of the control log each.
func TestManyQueues(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		const n = 50
		for i := range n {
			r.Change(control.Mutation{
				Verb: control.Create, Kind: control.KindQueue, Name: fmt.Sprintf("q/%d", i), Queue: &control.QueueSpec{},
			})
		}
		seen := make(map[uint64]bool)
		for _, q := range r.Nodes[0].Registry().Queues {
			if seen[q.Metadata.UID] || q.Metadata.UID <= uint64(registry.GroupID) {
				t.Fatalf("uid %d twice, or of the control log", q.Metadata.UID)
			}
			seen[q.Metadata.UID] = true
		}
		for i := range n {
			r.MakeQueue(fmt.Sprintf("q/%d", i), control.QueueSpec{})
		}
		for i := range n {
			r.Change(rig.Remove(fmt.Sprintf("q/%d", i), time.Millisecond))
		}
		for i := range n {
			r.AwaitGone(fmt.Sprintf("q/%d", i))
		}
		if left := r.Nodes[0].Registry().Queues; len(left) != 2 {
			t.Errorf("%d queues are left", len(left))
		}
	})
}

// An admin request that does not end cannot prevent an orderly stop, and the node logs it.
func TestStopBesideARequest(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := rig.NewFrames(t, func(c *broker.Config) {
			c.Admin = "127.0.0.1:0"
			c.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		})
		conn, err := virtual.Dial("tcp", r.Nodes[0].AdminAddr().String())
		r.Check(err)
		defer conn.Close()
		// Half of a body: the server waits for the other half longer than a stop lasts.
		if _, err := io.WriteString(conn, "PUT /v1/queues/demo HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n"+
			"Content-Type: application/json\r\nContent-Length: 100\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		if _, err := bufio.NewReader(conn).ReadString('\n'); err != nil { // it is being served
			t.Fatal(err)
		}
		r.Close()
		if !strings.Contains(log.String(), "did not end in time") {
			t.Errorf("logged: %q", log.String())
		}
	})
}

// A node answers on its admin API until it stops, and does not wait for idle connections there.
func TestStopWithAdmin(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		log := new(rig.LogCapture)
		r := rig.NewFrames(t, log.Attach, func(c *broker.Config) { c.Admin = "127.0.0.1:0" })
		answer, err := virtual.HTTP(nil).Get("http://" + r.Nodes[0].AdminAddr().String() + "/readyz")
		r.Check(err)
		if err := answer.Body.Close(); err != nil || answer.StatusCode != http.StatusOK {
			t.Errorf("%v, %v", answer.Status, err)
		}
		r.Close()
		if warnings := log.Warnings(); len(warnings) > 0 {
			t.Errorf("a stop without sessions warned: %s", warnings)
		}
		c := r.Configs[0]
		c.Admin = "0.0.0.0:0"
		if _, err := broker.Open(c); err == nil || !strings.Contains(err.Error(), "not a loopback address") {
			t.Errorf("an admin side for everybody: %v", err)
		}
	})
}

// A stopping node accepts no new connection, while it still answers on the open ones.
func TestDialingAStoppingNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		p.Put(1, "x")
		node := r.Nodes[0]
		stopped := make(chan error, 1)
		go func() { stopped <- node.Close() }()
		p.End(wire.Stopping)
		c, err := endpoint.Dial(r.Ctx, node.Addr().String(), endpoint.DialOptions{Identity: r.Key, Trust: r.Trust})
		if err == nil {
			c.Close()
			t.Error("a node that stops let a client in")
		}
		r.HangUp()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
		r.Nodes[0] = nil
	})
}

// A client that has seen the phase Ready can open a stream.
func TestReadyMeansServed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		conn := r.Conn()
		for i := range 30 {
			name := fmt.Sprint("ready", i)
			r.Change(control.Mutation{
				Verb: control.Create, Kind: control.KindQueue, Name: name, Queue: &control.QueueSpec{},
			})
			err := rig.PartsOf(r.Nodes[0]).Cluster.Registry.Await(r.Ctx, func(s *control.State) bool {
				q, _ := s.Queue(name)
				return q.Status.Phase == control.Ready
			})
			r.Check(err)
			l := r.OpenLine(conn, &wire.OpenProducer{Queue: name, Want: wire.Accepted()}).Admitted()
			r.Check(l.Stream.Close())
		}
	})
}

// stalledWriter blocks until its channel is closed.
type stalledWriter chan struct{}

func (w stalledWriter) Write(p []byte) (int, error) {
	<-w
	return len(p), nil
}

// A program's own logger that blocks holds up neither requests nor Close.
func TestBlockingLogger(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		stalled := make(stalledWriter)
		defer close(stalled)
		r := rig.NewFrames(t, func(c *broker.Config) {
			c.Admin = "127.0.0.1:0"
			c.Log = slog.New(slog.NewTextHandler(stalled, nil))
		})
		ctx, cancel := context.WithTimeout(r.Ctx, time.Minute)
		defer cancel()
		put := adminclient.Request{Method: http.MethodPut, Path: "/v1/queues/logged", Body: []byte(`{"spec":{}}`)}
		if answer, err := r.Admin(0).Do(ctx, put); answer.Status != http.StatusCreated { // every mutation is logged
			t.Errorf("status %d, %v", answer.Status, err)
		}
		r.Close()
	})
}
