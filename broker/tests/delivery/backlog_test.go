//go:build full

package delivery_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func backlogOf(r *rig.Cluster, node int, queue string) *status.Backlog {
	r.T.Helper()
	b, err := r.Admin(node).Backlog(r.Ctx, queue)
	r.Check(err)
	return b
}

func peekDetails(r *rig.Cluster, c *client.Client, queue string) (list []*client.Delivery) {
	return slices.Collect(r.Each(c.Peek(r.Ctx, queue, client.PeekOptions{Details: true})))
}

func withGuests(c *broker.Config) {
	c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
}

func guestChannel(r *rig.Cluster, node int) *amqp091.Channel {
	var conn *amqp091.Connection
	r.Until("the listener serves", func() (ok bool) {
		var err error
		url := "amqp://guest:guest@" + r.Nodes[node].AMQPAddr().String()
		conn, err = amqp091.DialConfig(url, amqp091.Config{Dial: virtual.Dial})
		return err == nil
	})
	r.T.Cleanup(func() { _ = conn.Close() }) // the node may have closed it
	ch, err := conn.Channel()
	r.Check(err)
	return ch
}

// The leader names a Go, an AMQP and an HTTP worker that reach it through other nodes, also after a change of leader.
func TestBacklogNamesEveryKindOfHolder(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3, withGuests)
		r.AwaitNewestVersion()
		r.LedBy("jobs", 0)
		c := r.Client()
		r.PublishNumbered(r.Producer(c, "jobs", rig.ReplicatedAs("p")), 0, 5)
		r.Keyless(1).Post("/v1/queues/jobs/messages?delay=1h", "later")
		if got := backlogOf(r.Cluster, 1, "jobs").Reasons; len(got) != 2 || got[0] != "5 ready: no consumer is connected" ||
			!strings.HasPrefix(got[1], "1 delayed: the first is due in ") {
			t.Errorf("without consumers: %q", got)
		}

		options := r.ClientOptions(1)
		options.Single = true
		k := r.Consumer(r.Dial(options), "jobs", client.ConsumerOptions{Subscription: "s", Manual: true})
		_, _, err := k.Pull(r.Ctx)
		r.Check(err)
		time.Sleep(time.Minute)
		ch := guestChannel(r.Cluster, 2)
		r.Check(ch.Qos(1, 0, false))
		_, err = ch.Consume("jobs", "", false, false, false, false, nil)
		r.Check(err)
		time.Sleep(time.Minute)
		web := r.Keyless(1)
		receipt := web.Post("/v1/queues/jobs/messages/receive?ackTimeout=1h", "").Messages[0].Receipt
		web.Post("/v1/queues/jobs/messages/receive?ackTimeout=1h", "")
		time.Sleep(time.Minute)

		connections, err := r.Admin(0).AMQPConnections(r.Ctx, "", "")
		r.Check(err)
		host, _, _ := strings.Cut(connections.Items[0].From, ":") // of all clients
		expect := func(leases int) {
			t.Helper()
			b := backlogOf(r.Cluster, 2, "jobs")
			if len(b.Holders) != 2+leases || !strings.Contains(b.Reasons[0], "1 ready: every consumer is busy") ||
				!strings.Contains(b.Reasons[1], "no ack timeout") {
				t.Fatalf("the backlog is %+v", b)
			}
			if h := b.Holders[0]; h.Subscription != "s" || h.HeldSeconds < 179 || !strings.HasPrefix(h.From, host+":") {
				t.Errorf("the Go consumer is not the first of %+v", b.Holders)
			}
			leased := func(h status.Holder) bool { return h.Offset == 2 }
			h := b.Holders[slices.IndexFunc(b.Holders, leased)]
			if !strings.HasPrefix(h.From, host+":") || h.State != status.HolderLeased {
				t.Errorf("the HTTP workers are %+v", h)
			}
			if l := r.Live("jobs"); l.Consumers != 4 {
				t.Errorf("%d consumers", l.Consumers)
			}
		}
		expect(1)
		if h := backlogOf(r.Cluster, 0, "jobs").Holders[1]; h.From != connections.Items[0].From || h.Offset != 1 {
			t.Errorf("the AMQP consumer is %+v, and its connection %+v", h, connections.Items)
		}
		peeked := peekDetails(r.Cluster, c, "jobs")
		if x := peeked[0].Details; !x.Held || x.HeldFor < 179*time.Second || x.Age < x.HeldFor || peeked[4].Details.Held {
			t.Errorf("peek has %+v and %+v", x, peeked[4].Details)
		}

		r.Stop(0)
		r.AwaitLive("jobs", "the consumers are back", func(l status.Live) bool {
			return l.Leader != "n1" && l.Consumers == 4
		})
		web.Post("/v1/queues/jobs/messages/settle", rig.Settlement(receipt, "extend", `, "ackTimeout": "1h"`))
		expect(2) // the other lease has no host yet
	})
}

func TestHoldersFollowPermissions(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.AwaitNewestVersion()
		all := []string{"*"}
		for name, spec := range map[string]control.ClientSpec{
			"holder": {Consume: all}, "other": {Consume: all}, "owner": {Consume: all, Admin: all},
			"viewer": {Role: control.ViewerRole}, "stranger": {Consume: []string{"x"}},
		} {
			r.AddClient(name, spec, name)
		}
		r.Keyless(0).Post("/v1/queues/q/messages", "job")
		r.Bearer(0, rig.TokenOf("holder")).Post("/v1/queues/q/messages/receive", "")
		for name, sees := range map[string]bool{"holder": true, "other": false, "owner": true, "viewer": true} {
			u := r.Bearer(0, rig.TokenOf(name))
			for _, route := range []string{"backlog", "messages"} {
				if name == "viewer" && route == "messages" {
					u.Want(403, wire.NotAllowed, "GET", "/v1/queues/q/messages", "")
					continue
				}
				text := u.Get("/v1/queues/q/" + route).Text
				if strings.Contains(text, `"client":"holder"`) != sees || strings.Contains(text, `"from":"127.`) != sees {
					t.Errorf("%s gets the %s %s", name, route, text)
				}
			}
		}
		r.Bearer(0, rig.TokenOf("stranger")).Want(403, wire.NotAllowed, "GET", "/v1/queues/q/backlog", "")
	})
}

// failAll runs a worker whose handler returns an error, until the test ends.
func failAll(r *rig.Cluster, c *client.Client, queue string, failure func(client.Job) error) {
	ctx, cancel := context.WithCancel(r.Ctx)
	ended := make(chan error)
	go func() {
		ended <- c.Work(ctx, queue, func(_ context.Context, job client.Job) error { return failure(job) })
	}()
	r.T.Cleanup(func() {
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			r.T.Errorf("the worker has ended with %v", err)
		}
	})
}

func TestDeadLetterHasTheLastError(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.AwaitNewestVersion()
		r.MakeQueue("jobs", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{
			MaxAttempts: 2, DeadLetterQueue: "dead", Backoff: control.Backoff{Initial: control.Duration(time.Minute)},
		}})
		c := r.Client()
		r.PublishNumbered(r.Producer(c, "jobs", rig.ReplicatedAs("p")), 0, 2)
		failAll(r, c, "jobs", func(job client.Job) error {
			if job.Offset == 1 {
				return fmt.Errorf("%w: \xff%s", client.ErrReject, strings.Repeat("é", 500))
			}
			return fmt.Errorf("attempt %d\nhas failed", job.Attempt)
		})
		r.AwaitLive("jobs", "both have failed", func(l status.Live) bool { return l.Delayed == 1 && l.Dead == 1 })
		if got := peekDetails(r, c, "jobs")[0].Details.Error; got != "attempt 1\nhas failed" {
			t.Errorf("the message in backoff has the error %q", got)
		}
		leader := r.AwaitLive("jobs", "the second attempt", func(l status.Live) bool { return l.Dead == 2 })
		r.Restart(leader)
		r.MakeQueue("dead", control.QueueSpec{Replicas: 3})
		r.AwaitLive("dead", "the move", func(l status.Live) bool { return l.Ready == 2 })
		dead := peekDetails(r, c, "dead")
		long, last := dead[0].Headers.Get(wire.HeaderError), dead[1].Headers.Get(wire.HeaderError) // in order of death
		if last != "attempt 2\nhas failed" || len(long) > wire.SettleErrorMax || !strings.HasSuffix(long, "éé…") {
			t.Errorf("the dead letters have the errors %q and %q", last, long)
		}
	})
}
