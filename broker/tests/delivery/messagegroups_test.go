//go:build full

package delivery_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func flushedAs(id string) client.ProducerOptions {
	return client.ProducerOptions{ID: id, Want: wire.Stored(wire.Flushed)}
}

func inOrder(replicas int) control.QueueSpec {
	return control.QueueSpec{Replicas: replicas, Delivery: control.DeliveryPolicy{GroupConcurrency: 1}}
}

func messageGroups(r *rig.Cluster, node int, queue string, oldest bool) []status.MessageGroup {
	r.T.Helper()
	list, err := r.Admin(node).MessageGroups(r.Ctx, queue, status.MessageGroupsQuery{Limit: 10, Oldest: oldest})
	r.Check(err)
	return list.Items
}

// publishCode returns the code with which a message is refused, by the client or by the node.
func publishCode(r *rig.Cluster, p *client.Producer, m client.Message) wire.Code {
	r.T.Helper()
	res, err := p.Publish(r.Ctx, m)
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return refused.Code
	}
	if r.Check(err); res.Err != nil {
		return res.Err.Code
	}
	return wire.OK
}

// Every protocol names the same group, directly and through an exchange, and an AMQP consumer gets it in order.
func TestGroupOfEveryProtocol(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3, withGuests)
		r.AwaitNewestVersion()
		ch, web := guestChannel(r.Cluster, 1), r.Keyless(2)
		_, err := ch.QueueDeclare("jobs", true, false, false, false, amqp091.Table{"x-weida-group-concurrency": 1})
		r.Check(errors.Join(err, ch.ExchangeDeclare("all", "fanout", true, false, false, false, nil)))
		r.Check(errors.Join(ch.QueueBind("jobs", "", "all", false, nil), ch.QueueBind("q", "", "all", false, nil)))
		r.Check(ch.Confirm(false))

		web.Post("/v1/queues/jobs/messages?group=early", "early")
		time.Sleep(time.Minute)
		p := r.Producer(r.Client(), "jobs", flushedAs("p"))
		if code := publishCode(r.Cluster, p, client.Message{Bytes: []byte("0"), Group: "17"}); code != wire.OK {
			t.Fatal(code)
		}
		web.Post("/v1/queues/jobs/messages?group=17", "1")
		web.Post("/v1/queues/jobs/messages/batch", `{"messages": [{"body": "2", "group": "17"}]}`)
		web.Post("/v1/exchanges/all/messages?group=17", "3") // the queue q has no groups
		for i, group := range []any{"17", 17} {
			confirm, err := ch.PublishWithDeferredConfirm([]string{"", "all"}[i], "jobs", false, false,
				amqp091.Publishing{Body: fmt.Append(nil, 4+i), Headers: amqp091.Table{"x-weida-group": group}})
			if r.Check(err); !confirm.Wait() {
				t.Fatal("no confirm")
			}
		}
		if g := messageGroups(r.Cluster, 0, "jobs", true)[0]; g.Name != "early" || g.OldestAgeSeconds < 60 ||
			g.Holder != nil {
			t.Errorf("the oldest group is %+v", g)
		}

		deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
		r.Check(err)
		<-deliveries
		for i := range 6 {
			d := <-deliveries
			time.Sleep(time.Second)
			g := messageGroups(r.Cluster, i%3, "jobs", false)[0]
			if string(d.Body) != fmt.Sprint(i) || fmt.Sprint(d.Headers["x-weida-group"]) != "17" || len(d.Headers) != 1 {
				t.Fatalf("delivery %d is %q with %v", i, d.Body, d.Headers)
			}
			if i < 5 && (g.Name != "17" || g.Unsettled != 1 || g.Waiting != uint64(5-i) || g.Holder.From == "") {
				t.Fatalf("the deepest group is %+v", g)
			}
			if reasons := backlogOf(r.Cluster, 0, "jobs").Reasons; i == 0 && !strings.HasPrefix(reasons[0], "5 blocked: ") {
				t.Errorf("the reasons are %q", reasons)
			}
			r.Check(d.Ack(false))
		}
	})
}

func TestBadGroupsAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1, withGuests)
		r.AwaitNewestVersion()
		spec := inOrder(1)
		spec.Limits.GroupMessages = 1
		r.MakeQueue("jobs", spec)
		longest, web := strings.Repeat("g", wire.GroupMax), r.Keyless(0)
		header := func(name string) wire.Headers { return wire.Headers{{Key: wire.HeaderGroup, Value: name}} }
		for _, c := range []struct {
			queue string
			m     client.Message
			want  wire.Code
		}{
			{"q", client.Message{Group: "a"}, wire.BadGroup},
			{"q", client.Message{Headers: header(longest + "g")}, wire.OK},
			{"jobs", client.Message{Group: longest + "g"}, wire.BadGroup},
			{"jobs", client.Message{Headers: header(longest + "g")}, wire.BadGroup},
			{"jobs", client.Message{Group: longest, IdempotencyKey: "k"}, wire.OK},
			{"jobs", client.Message{Group: longest, IdempotencyKey: "k"}, wire.OK},
			{"jobs", client.Message{Group: longest}, wire.QueueFull},
			{"jobs", client.Message{Group: longest, Want: wire.Accepted()}, wire.QueueFull},
			{"jobs", client.Message{Group: "another"}, wire.OK},
		} {
			if got := publishCode(r.Cluster, r.Producer(r.Client(), c.queue, flushedAs("")), c.m); got != c.want {
				t.Errorf("%s: %.60v: %v, want %v", c.queue, c.m, got, c.want)
			}
		}
		web.Want(400, wire.BadGroup, "POST", "/v1/queues/q/messages?group=a", "")
		web.Want(400, wire.BadGroup, "POST", "/v1/queues/jobs/messages?group=g"+longest, "")
		web.Want(409, wire.BadRequest, "POST", "/v1/queues/jobs/redrive?to=q", "")
		ch := guestChannel(r.Cluster, 0)
		closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
		tooLong := amqp091.Publishing{Headers: amqp091.Table{"x-weida-group": longest + "g"}}
		r.Check(ch.Publish("", "jobs", false, false, tooLong))
		if e := <-closed; e.Code != amqp091.PreconditionFailed || !strings.Contains(e.Reason, "256 bytes") {
			t.Errorf("the channel ends with %v", e)
		}
		if jobs, q := r.Live("jobs"), r.Live("q"); jobs.In != 2 || q.In != 1 {
			t.Errorf("the queues have stored %d and %d messages", jobs.In, q.In)
		}
	})
}

func TestGroupNamesNeedConsume(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.AwaitNewestVersion()
		r.MakeQueue("jobs", inOrder(1))
		all := []string{"*"}
		for name, spec := range map[string]control.ClientSpec{
			"holder": {Consume: all}, "other": {Consume: all}, "viewer": {Role: control.ViewerRole},
			"publisher": {Publish: all, Admin: all},
		} {
			r.AddClient(name, spec, name)
		}
		const path = "/v1/queues/jobs/message-groups"
		r.Keyless(0).Post("/v1/queues/jobs/messages?group=acme", "job")
		r.Bearer(0, rig.TokenOf("holder")).Post("/v1/queues/jobs/messages/receive", "")
		for name, sees := range map[string]bool{"holder": true, "other": false} {
			text := r.Bearer(0, rig.TokenOf(name)).Get(path).Text
			if !strings.Contains(text, `"name":"acme"`) || strings.Contains(text, `"client":"holder"`) != sees {
				t.Errorf("%s gets %s", name, text)
			}
		}
		r.Bearer(0, rig.TokenOf("viewer")).Want(403, wire.NotAllowed, "GET", path, "")
		r.Bearer(0, rig.TokenOf("publisher")).Want(403, wire.NotAllowed, "GET", path, "")
	})
}

// A death unblocks a group, and the redriven message joins its end, also beyond its limit and after a change of leader.
func TestRedrivenMessageJoinsItsGroup(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3)
		r.AwaitNewestVersion()
		spec := inOrder(3)
		spec.Delivery.DeadLetterQueue, spec.Limits.GroupMessages = "q", 2
		r.MakeQueue("jobs", spec)
		web := r.Keyless(0)
		receive := func(want string) (receipt string) {
			t.Helper()
			got := web.Post("/v1/queues/jobs/messages/receive?max=10&wait=5s", "").Messages
			if len(got) != 1 || *got[0].Body != want || got[0].Group != "g" {
				t.Fatalf("want only %q, got %+v", want, got)
			}
			return got[0].Receipt
		}
		for _, body := range []string{"a", "b"} {
			web.Post("/v1/queues/jobs/messages?group=g", body)
		}
		web.Post("/v1/queues/jobs/messages/settle", rig.Settlement(receive("a"), "reject", ""))
		r.AwaitLive("q", "the move", func(l status.Live) bool { return l.Ready == 1 })
		web.Post("/v1/queues/jobs/messages?group=g", "c")
		web.Post("/v1/queues/q/redrive", "")
		r.Restart(r.AwaitLive("jobs", "the redrive", func(l status.Live) bool { return l.Blocked == 2 }))
		web = r.Keyless(0)
		web.Post("/v1/queues/jobs/messages/settle", rig.Settlement(receive("b"), "accept", ""))
		web.Post("/v1/queues/jobs/messages/settle", rig.Settlement(receive("c"), "accept", ""))
		receive("a")
	})
}
