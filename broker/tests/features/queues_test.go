package features_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// app is an application with one node.
type app struct {
	*rig.Cluster
	client *client.Client
}

func withNode(t *testing.T, test func(app)) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.Seedless, inprocess.AdminRole)
		test(app{r, r.Client()})
	})
}

// withQueue is withNode with the queue q.
func withQueue(t *testing.T, policy control.DeliveryPolicy, test func(app)) {
	withNode(t, func(a app) {
		a.MakeQueue("dead", control.QueueSpec{})
		a.MakeQueue("q", control.QueueSpec{Delivery: policy})
		test(a)
	})
}

func message(body string, headers ...wire.Header) client.Message {
	return client.Message{Bytes: []byte(body), Headers: headers}
}

// expect receives the ready messages of a queue, and compares their bodies. It settles none.
func (a app) expect(queue string, want ...string) (list []*client.Delivery) {
	a.T.Helper()
	var got []string
	for d := range a.Each(a.client.Receive(a.Ctx, queue, client.ReceiveOptions{Max: 10})) {
		list = append(list, d)
		got = append(got, string(a.Body(d)))
	}
	if !slices.Equal(got, want) {
		a.T.Fatalf("%s has delivered %.20q, want %.20q", queue, got, want)
	}
	return list
}

func (a app) settle(d *client.Delivery, verb wire.Verb) {
	a.T.Helper()
	codes, err := a.client.Settle(a.Ctx, "q", []client.Settlement{{Receipt: d.Receipt(), Verb: verb}})
	if err != nil || codes[0] != wire.OK {
		a.T.Fatalf("the settle has ended with %v, %v", codes, err)
	}
}

func TestDelayedMessageComesWhenItIsDue(t *testing.T) {
	withQueue(t, control.DeliveryPolicy{}, func(a app) {
		a.Store(a.client, "q", client.Message{Bytes: []byte("later"), Delay: 10 * time.Second})
		time.Sleep(9 * time.Second)
		a.expect("q")
		time.Sleep(2 * time.Second)
		a.expect("q", "later")
	})
}

func TestFailedMessageIsRetriedAndThenDead(t *testing.T) {
	backoff := control.Backoff{Initial: control.Duration(5 * time.Second)}
	withQueue(t, control.DeliveryPolicy{MaxAttempts: 2, Backoff: backoff, DeadLetterQueue: "dead"}, func(a app) {
		a.Store(a.client, "q", message("job"))
		for range 2 {
			a.expect("dead")
			a.settle(a.expect("q", "job")[0], wire.Release)
			a.expect("q")
			time.Sleep(6 * time.Second)
		}
		a.expect("q")
		a.expect("dead", "job")
	})
}

func TestUnsettledMessageReturnsAfterItsAckTimeout(t *testing.T) {
	withQueue(t, control.DeliveryPolicy{AckTimeout: control.Duration(5 * time.Second)}, func(a app) {
		a.Store(a.client, "q", message("job"))
		a.expect("q", "job")
		a.expect("q")
		time.Sleep(6 * time.Second)
		if d := a.expect("q", "job")[0]; d.Attempt != 2 {
			a.T.Errorf("the attempt is %d", d.Attempt)
		}
	})
}

func TestHigherPriorityComesFirst(t *testing.T) {
	withQueue(t, control.DeliveryPolicy{}, func(a app) {
		a.Store(a.client, "q", message("low"), message("high", wire.Header{Key: wire.HeaderPriority, Value: "9"}))
		a.expect("q", "high", "low")
	})
}

func TestEachKeyKeepsItsOrder(t *testing.T) {
	withQueue(t, control.DeliveryPolicy{GroupConcurrency: 1}, func(a app) {
		of := func(group string) wire.Header { return wire.Header{Key: wire.HeaderGroup, Value: group} }
		a.Store(a.client, "q", message("a1", of("a")), message("a2", of("a")), message("b1", of("b")))
		first := a.expect("q", "a1", "b1")[0]
		a.expect("q")
		a.settle(first, wire.Accept)
		a.expect("q", "a2")
	})
}

func TestLargeBodySurvivesARestart(t *testing.T) {
	withQueue(t, control.DeliveryPolicy{}, func(a app) {
		body := make([]byte, 5<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(body) // it never fails
		a.Store(a.client, "q", client.Message{Body: bytes.NewReader(body), Length: int64(len(body))})
		a.Restart(0)
		if got := a.Consume(a.Client(), "q", 1); got[0] != string(body) {
			a.T.Errorf("the body has changed, and has %d bytes", len(got[0]))
		}
	})
}

func TestCompressedBodyReachesItsConsumer(t *testing.T) {
	withNode(t, func(a app) {
		a.MakeQueue("q", control.QueueSpec{Compression: control.CompressionS2})
		body := strings.Repeat("much alike ", 1000)
		a.Store(a.client, "q", message(body))
		if codecs := rig.StoredCodecs(a.Cluster, 0, "q"); !slices.Equal(codecs, []wire.Codec{wire.S2}) {
			a.T.Errorf("the codecs are %v", codecs)
		}
		a.expect("q", body)
	})
}

func TestReadersReplayFromAnOffsetOrATime(t *testing.T) {
	withNode(t, func(a app) {
		history := control.HistoryLimits{Bytes: 1 << 20}
		a.MakeQueue("queue", control.QueueSpec{History: history})
		a.MakeQueue("stream", control.QueueSpec{History: history, Stream: true})
		for _, name := range []string{"queue", "stream"} {
			a.Store(a.client, name, message("zero"), message("one"))
			time.Sleep(5 * time.Second)
			between := uint64(time.Now().UnixMilli())
			time.Sleep(5 * time.Second)
			a.Store(a.client, name, message("two"))
			if name == "queue" {
				a.Consume(a.client, name, 3)
			}
			for want, from := range map[string]wire.Start{
				"one": {Kind: wire.StartOffset, Value: 1}, "two": {Kind: wire.StartTime, Value: between},
			} {
				reader, err := a.client.Read(a.Ctx, name, client.ReadOptions{From: from})
				a.Check(err)
				record, err := reader.Next(a.Ctx)
				a.Check(err)
				if got, err := record.Bytes(); string(got) != want {
					a.T.Errorf("%s from %+v begins with %q, %v", name, from, got, err)
				}
				reader.Close()
			}
		}
	})
}

func TestExchangeHasEvidenceForEachCopy(t *testing.T) {
	withQueue(t, control.DeliveryPolicy{}, func(a app) {
		a.MakeExchange("all", control.ExchangeFanout, control.Binding{Queue: "q"}, control.Binding{Queue: "dead"})
		result, err := a.client.PublishToExchange(a.Ctx, "all", message("news"))
		a.Check(err)
		unflushed := func(c client.Copy) bool { return !c.Evidence.Covers(rig.Flushed) }
		if copies := result.Copies(); len(copies) != 2 || slices.ContainsFunc(copies, unflushed) {
			a.T.Errorf("the copies are %+v", copies)
		}
		a.expect("q", "news")
		a.expect("dead", "news")
	})
}

// A peek shows what is there, with the deliveries made so far, and takes nothing.
func TestPeek(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.Named("p")
		bodies := []string{"zero", "one", "two"}
		for i, body := range bodies {
			p.Say(uint64(i+1), 1, body)
			p.StoredAt(uint64(i+1), uint64(i))
		}
		c := r.DemoConsumer("s", 1)
		c.Get(0, 1, "zero")
		peek := func(from, count uint64, want ...uint64) *wire.PeekEnd {
			l := r.Ask(&wire.OpenPeek{Queue: "demo", From: from, Count: count})
			for _, offset := range want {
				attempts := uint64(0)
				if offset == 0 {
					attempts = 1
				}
				if d := l.Get(offset, attempts, bodies[offset]); d.Producer != "p" || d.Seq != offset+1 {
					t.Errorf("%+v", d)
				}
			}
			return rig.Frame[*wire.PeekEnd](l)
		}
		if e := peek(0, 10, 0, 1, 2); e.More || e.Next != 3 {
			t.Errorf("%+v", e)
		}
		if e := peek(0, 2, 0, 1); !e.More || e.Next != 2 {
			t.Errorf("%+v", e)
		}
		if e := peek(7, 2); e.More || e.Next != 7 {
			t.Errorf("%+v", e)
		}
		r.Ask(&wire.OpenPeek{Queue: "nope", Count: 1}).End(wire.UnknownQueue)
	})
}

// A purge needs the admin role, removes the messages that are not being delivered, and is permanent.
func TestPurge(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.Ask(&wire.Purge{Queue: "demo"}).End(wire.NotAllowed)
		r.Close()
		inprocess.AdminRole(&r.Configs[0])
		r.Start(0)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		for seq := uint64(1); seq <= 5; seq++ {
			p.Put(seq, "x")
		}
		c := r.DemoConsumer("s", 2)
		c.Get(0, 1, "x")
		one := c.Get(1, 1, "x")
		if f := rig.Frame[*wire.Purged](r.Ask(&wire.Purge{Queue: "demo"})); f.Count != 3 || f.Left != 2 {
			t.Errorf("%+v", f)
		}
		c.Settle(one, wire.Accept, wire.OK)
		r.Reopen()
		c = r.DemoConsumer("s", 10)
		c.Get(0, 2, "x")
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "y")
		c.Get(5, 1, "y")
		live, ok := r.Nodes[0].Live(uint64(r.Replica("demo").ID()))
		if !ok || live.In != 6 || live.Purged != 3 || live.Accepted != 1 || live.Unsettled != 2 || live.Ready != 0 {
			t.Errorf("%+v", live)
		}
	})
}

// Each change goes to another node, so some are forwarded to the control leader.
func TestExchangesInACluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, ctx := inprocess.Start(t, 3, inprocess.AdminPort), t.Context()
		const name = "eu/orders"
		expect := func(what string, err error, ok func() bool) {
			t.Helper()
			if err != nil || !ok() {
				t.Fatalf("%s: wrong result, or %v", what, err)
			}
		}
		reaches := func(key string, want ...string) {
			t.Helper()
			for node := range 3 {
				n.Until(fmt.Sprintf("node %d routes %s to %v", node, key, want), func() bool {
					r, err := n.Admin(node).Route(ctx, name, key)
					return err == nil && slices.Equal(r.Queues, want) && r.Routable == (len(want) > 0)
				})
			}
		}
		n.MakeQueue("q", control.QueueSpec{})
		made, err := n.Admin(0).ApplyExchange(ctx, name, control.ExchangeTopic)
		expect("apply", err, func() bool { return made.Created && made.Fulfils(made) })
		n.MakeExchange("all", control.ExchangeFanout, control.Binding{Exchange: name})

		list := make([]control.Binding, status.BindingsPageMax+1)
		for i := range list {
			list[i] = control.Binding{Queue: "q", Key: fmt.Sprint(i, ".*")}
		}
		done, err := n.Admin(1).Bind(ctx, name, list[:1], adminclient.BindOptions{DryRun: true})
		expect("dry run", err, func() bool { return done.Count == 1 && done.DryRun })
		done, err = n.Admin(1).Bind(ctx, name, list, adminclient.BindOptions{})
		expect("bind", err, func() bool { return done.Count == len(list) })
		reaches("7.paid", "q")
		done, err = n.Admin(2).Unbind(ctx, name, list[7:8], false)
		expect("unbind", err, func() bool { return done.Count == 1 })
		reaches("7.paid")
		_, err = n.Admin(2).Bind(ctx, name, []control.Binding{{Queue: "absent"}}, adminclient.BindOptions{})
		expect("bind to nothing", nil, func() bool { return adminclient.HasCode(err, wire.NoSuchResource) })

		c := n.Admin(0)
		restored := []control.Binding{{Queue: "q", Key: "", CreatedBy: []string{"gone"}}}
		_, err = c.Bind(ctx, name, restored, adminclient.BindOptions{Restore: true})
		n.Check(err)
		from, err := c.Bindings(ctx, name, adminclient.ListOptions{Current: true})
		expect("bindings", err, func() bool {
			return len(from) == len(list) && !from[0].Routes && slices.Equal(from[0].CreatedBy, []string{"gone"})
		})
		to, err := c.BindingsTo(ctx, control.KindExchange, name)
		expect("incoming", err, func() bool { return len(to) == 1 && to[0].Source == "all" })

		// The binding routes while a client of its creator's name has the permissions, also after a restart.
		gone := control.ClientSpec{Fingerprint: n.Identity("gone").Fingerprint().String(), Admin: []string{"q"}}
		for _, consume := range [][]string{{"eu/*"}, nil, {name}} {
			gone.Exchanges.Consume = consume
			n.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "gone", Client: &gone})
			reaches("", slices.Repeat([]string{"q"}, len(consume))...)
		}
		n.Restart(2)
		reaches("", "q")

		watching, stop := context.WithCancel(ctx)
		defer stop()
		err = c.Watch(watching, control.KindExchange, func(e adminclient.Event) (err error) {
			if e.Type == adminclient.Listed && e.Object.Metadata.Name == name {
				_, err = c.Delete(adminclient.WithConsent(ctx), control.KindExchange, name, adminclient.DeleteOptions{})
			} else if e.Type == status.Modified && adminclient.As[status.Exchange](e.Object).Status.Bindings == 0 {
				stop() // the exchange all has lost its binding
			}
			return err
		}, nil)
		expect("watch", err, func() bool { return watching.Err() != nil })
		to, err = c.BindingsTo(ctx, control.KindQueue, "q")
		expect("after the deletion", err, func() bool { return len(to) == 0 })
	})
}

func TestQueuesOfAPoolKeepTheirOwnMessages(t *testing.T) {
	withNode(t, func(a app) {
		a.Change(control.Mutation{Verb: control.Apply, Kind: control.KindPool, Name: "p", Pool: new(control.PoolSpec)})
		for _, name := range []string{"q", "other"} {
			a.MakeQueue(name, control.QueueSpec{Pool: "p"})
			a.Store(a.client, name, message(name+" 1"), message(name+" 2"))
		}
		a.expect("q", "q 1", "q 2")
		a.expect("other", "other 1", "other 2")
	})
}
