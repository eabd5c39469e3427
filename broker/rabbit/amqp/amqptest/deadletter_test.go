//go:build full

package amqptest

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

const (
	argExchange = "x-dead-letter-exchange"
	argKey      = "x-dead-letter-routing-key"
	argTTL      = "x-message-ttl"
)

// hostRig is a connection to a virtual host of its own.
type hostRig struct {
	rig
	conn   *amqp091.Connection
	ch     *amqp091.Channel
	prefix string
}

func newHost(r rig) hostRig {
	host := unique("host")
	conn := r.connectTo(r.url(0) + host)
	return hostRig{r, conn, r.channel(conn), host + "/"}
}

func (h hostRig) declare(name string, durable bool, arguments amqp091.Table) {
	h.T.Helper()
	h.Check(errorOf(h.ch.QueueDeclare(name, durable, false, false, false, arguments)))
}

// exchange declares an exchange, and binds queues to it with a key.
func (h hostRig) exchange(name, kind, key string, queues ...string) {
	h.T.Helper()
	h.Check(h.ch.ExchangeDeclare(name, kind, true, false, false, false, nil))
	for _, queue := range queues {
		h.Check(h.ch.QueueBind(queue, key, name, false, nil))
	}
}

// kill publishes numbered messages to a queue, and rejects them.
func (h hostRig) kill(queue string, n int) {
	h.T.Helper()
	p := h.publisher(h.conn)
	for i := range n {
		p.store("", queue, numbered(i))
		h.Check(h.take(h.ch, queue, false, i).Reject(false))
	}
}

func (h hostRig) awaitTrouble(queue, text string) {
	h.T.Helper()
	h.Until(text, func() bool { return strings.Contains(h.Live(h.prefix+queue).DeadLetterTrouble, text) })
}

func (h hostRig) awaitMoved(queue string, n uint64) {
	h.T.Helper()
	h.Until(queue+" has moved its dead letters", func() bool {
		live := h.Live(h.prefix + queue)
		return live.DeadLettered == n && live.Present() == 0 && live.DeadLetterTrouble == ""
	})
}

func TestDeadLettersReachEveryBoundQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 3))
		h.declare("jobs", true, amqp091.Table{argExchange: "dead"})
		h.declare("durable", true, nil)
		h.declare("transient", false, nil)
		h.Check(errorOf(declareExclusive(h.rig, h.conn, "exclusive")))
		h.exchange("dead", "fanout", "", "exclusive")
		h.kill("jobs", 3)
		h.awaitTrouble("jobs", "3 cannot be moved: only exclusive queues")
		h.exchange("inner", "fanout", "", "durable", "transient", "exclusive")
		h.Check(h.ch.ExchangeBind("inner", "", "dead", false, nil))
		h.awaitMoved("jobs", 3)
		for _, queue := range []string{"durable", "transient", "exclusive"} {
			for i := range 3 {
				if d := h.take(h.ch, queue, false, i); d.Exchange != "dead" || d.RoutingKey != "jobs" {
					t.Errorf("%s: it came through %q with the key %q", queue, d.Exchange, d.RoutingKey)
				}
			}
			h.wantNoneReady(h.ch, queue)
		}
	})
}

// The source's leader stops while its messages have reached one of two queues.
func TestDeadLetterCopiesOutlastTheLeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		h := newHost(r)
		h.declare("jobs", true, amqp091.Table{argExchange: "dead"})
		h.declare("free", true, nil)
		h.declare("full", true, amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		h.exchange("dead", "fanout", "", "full", "free")
		h.kill("jobs", 4)
		h.awaitTrouble("jobs", "3 cannot be moved: the queue")
		r.awaitCounts(h.prefix+"free", 4, 0)
		r.Stop(r.leaderOf(h.prefix + "jobs"))
		h.awaitTrouble("jobs", "is full")
		spec := r.Queue(h.prefix + "full").Spec
		spec.Delivery.MaxLength = 0
		r.ApplyQueue(h.prefix+"full", spec)
		h.awaitMoved("jobs", 4)
		for _, queue := range []string{"free", "full"} {
			if live := r.Live(h.prefix + queue); live.In != 4 {
				t.Errorf("%s has got %d copies", queue, live.In)
			}
		}
	})
}

func TestRetryLoopsReturnTheJob(t *testing.T) {
	toWait := amqp091.Table{argExchange: "", argKey: "wait"}
	back := amqp091.Table{argExchange: "", argKey: "work", argTTL: 1}
	for name, c := range map[string]struct {
		work, wait amqp091.Table
		transient  bool
	}{
		"both have a ttl":       {work: amqp091.Table{argExchange: "", argKey: "wait", argTTL: 600_000}, wait: back},
		"a ttl and an exchange": {work: amqp091.Table{argExchange: "retry", argTTL: 600_000}, wait: back},
		"not durable":           {work: toWait, wait: back, transient: true},
		"not durable, exchange": {work: amqp091.Table{argExchange: "retry"}, wait: back, transient: true},
		"the default exchange": {
			work: amqp091.Table{argExchange: "retry"}, wait: amqp091.Table{argExchange: "", argTTL: 1},
		},
		"to itself":              {work: amqp091.Table{argExchange: "", argKey: "work", argTTL: 600_000}},
		"to itself, without key": {work: amqp091.Table{argExchange: ""}},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			h := newHost(start(t, 3))
			for range 2 { // the second declare is compared
				h.declare("work", true, c.work)
				h.declare("wait", !c.transient, c.wait)
			}
			h.exchange("retry", "fanout", "", "wait")
			h.publisher(h.conn).store("", "work", numbered(0))
			jobs := h.subscribe(h.ch, "work")
			for range 3 {
				h.Check(h.expect(jobs, false, 0).Reject(false))
			}
			d := h.expect(jobs, false, 0)
			deaths, _ := d.Headers["x-death"].([]any)
			rejected := deaths[len(deaths)-1].(amqp091.Table)
			if d.Exchange != "" || d.RoutingKey != "work" || rejected["queue"] != "work" || rejected["count"] != int64(3) {
				t.Errorf("it came through %q with the key %q, and x-death is %v", d.Exchange, d.RoutingKey, deaths)
			}
		})
	}
}

func TestFullRetryLoopGoesOn(t *testing.T) {
	fullRetryLoop(t, "limits", true)
	fullRetryLoop(t, "maximum length", false)
}

// fullRetryLoop runs with the queues that reject-publish gives, or with limits, which also count dead messages.
func fullRetryLoop(t *testing.T, name string, limits bool) {
	virtual.Run(t, name, func(t *testing.T) {
		const limit = 4
		h := newHost(start(t, 1))
		for queue, arguments := range map[string]amqp091.Table{
			"work": {argKey: "wait"}, "wait": {argKey: "work", argTTL: 1},
		} {
			arguments[argExchange], arguments["x-max-length"], arguments["x-overflow"] = "", limit, "reject-publish"
			h.declare(queue, true, arguments)
			if spec := h.Queue(h.prefix + queue).Spec; limits {
				spec.Limits.Messages, spec.Delivery.MaxLength, spec.Delivery.RejectPublish = limit, 0, false
				h.ApplyQueue(h.prefix+queue, spec)
				h.declare(queue, true, arguments)
			}
		}
		p := h.publisher(h.conn)
		for i := range 2 * limit {
			p.store("", []string{"work", "wait"}[i/limit], numbered(i))
		}
		h.awaitTrouble("wait", "is full")
		if in := h.Live(h.prefix + "work").In; in != limit {
			t.Fatalf("a queue without dead messages has taken %d", in)
		}
		jobs, seen := h.subscribe(h.ch, "work"), make(map[string]int)
		for done := 0; done < 2*limit; {
			d := receive(h.rig, jobs)
			if seen[string(d.Body)]++; seen[string(d.Body)] < 3 {
				h.Check(d.Reject(false))
			} else {
				h.Check(d.Ack(false))
				done++
			}
			if live := h.Live(h.prefix + "work"); limits && live.Present() > limit+2 || !limits && live.Ready > limit {
				t.Fatalf("the queue holds %+v", live)
			}
		}
		for i := range 2 * limit {
			if seen[strconv.Itoa(i)] != 3 {
				t.Fatalf("the deliveries are %v", seen)
			}
		}
	})
}

func TestUnroutableDeadLettersAreKeptAndReported(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("jobs", true, amqp091.Table{argExchange: "dead", "x-max-length": 2, "x-overflow": "reject-publish"})
		h.exchange("dead", "direct", "")
		h.kill("jobs", 2)
		h.awaitTrouble("jobs", fmt.Sprintf(`2 cannot be moved: the routing key "jobs" in the dead-letter exchange %q `+
			"reaches no queue; bind one with `weida bind`", h.prefix+"dead"))
		h.declare("failed", true, nil)
		h.exchange("dead", "direct", "jobs", "failed")
		h.awaitMoved("jobs", 2)
		h.awaitCounts(h.prefix+"failed", 2, 0)
	})
}

// In the default host, a name that looks like one of a virtual host stays whole.
func TestDeadLetterKeyInTheDefaultHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn, eu := r.connect(0), unique("eu")+"/"
		h := hostRig{r, conn, r.channel(conn), ""}
		h.declare(eu+"jobs", true, amqp091.Table{argExchange: eu + "dead"})
		h.declare(eu+"other", true, nil)
		h.exchange(eu+"dead", "direct", "jobs", eu+"other")
		h.kill(eu+"jobs", 1)
		h.awaitTrouble(eu+"jobs", fmt.Sprintf("the routing key %q", eu+"jobs"))
		h.wantNoneReady(h.ch, eu+"other")
	})
}

func TestSecondDeathHasTheKeyOfTheMove(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("first", true, amqp091.Table{argExchange: "", argKey: "second"})
		h.declare("second", true, amqp091.Table{argExchange: "dead"})
		h.declare("third", true, nil)
		h.exchange("in", "direct", "original", "first")
		h.exchange("dead", "direct", "second", "third")
		h.publisher(h.conn).store("in", "original", numbered(0))
		for _, queue := range []string{"first", "second"} {
			h.Check(h.expect(h.subscribe(h.ch, queue), false, 0).Reject(false))
		}
		d := h.expect(h.subscribe(h.ch, "third"), false, 0)
		var way []string
		for _, entry := range d.Headers["x-death"].([]any) {
			way = append(way, fmt.Sprint(entry.(amqp091.Table)["exchange"], entry.(amqp091.Table)["routing-keys"]))
		}
		if got := fmt.Sprint(d.Exchange, " ", d.RoutingKey, way); got != "dead second[[second] in[original]]" {
			t.Errorf("its way is %s", got)
		}
	})
}

// A message dies twice in one queue. It comes through the exchange in the first time, and through dead the second.
func TestLastDeathNamesTheLatestExchange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("jobs", true, amqp091.Table{argExchange: "dead"})
		h.declare("parked", true, nil)
		h.exchange("in", "fanout", "", "jobs")
		h.exchange("dead", "headers", "")
		for queue, from := range map[string]string{"jobs": "in", "parked": "dead"} {
			h.Check(h.ch.QueueBind(queue, "", "dead", false,
				amqp091.Table{"x-match": "all-with-x", "x-last-death-exchange": from}))
		}
		h.publisher(h.conn).store("in", "key", numbered(0))
		jobs := h.subscribe(h.ch, "jobs")
		for range 2 {
			h.Check(h.expect(jobs, false, 0).Reject(false))
		}
		h.awaitMoved("jobs", 2)
		h.Check(errorOf(h.ch.QueueDelete("jobs", false, false, false)))
		d := h.expect(h.subscribe(h.ch, "parked"), false, 0)
		entry := d.Headers["x-death"].([]any)[0].(amqp091.Table)
		got := []any{
			d.Exchange, entry["count"], entry["exchange"], d.Headers["x-first-death-exchange"],
			d.Headers["x-last-death-exchange"],
		}
		if fmt.Sprint(got) != "[dead 2 in in dead]" {
			t.Errorf("it came from %s with %v", d.Exchange, d.Headers)
		}
	})
}

// A publisher's routing key must not reach a queue to which the client that declared the source may not publish.
func TestDefaultExchangeNeedsThePermissionOfItsSetter(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		h, client := newHost(r), unique("app")
		h.declare("secret", true, nil)
		own := []string{h.prefix + "wait"}
		spec := control.ClientSpec{Admin: own, Consume: own}
		app := r.connectTo(r.addClient(0, client, spec) + strings.TrimSuffix(h.prefix, "/"))
		r.Check(errorOf(declareDurable(r, app, "wait", amqp091.Table{argExchange: "", argTTL: 1})))
		h.exchange("in", "fanout", "", "wait")
		h.publisher(h.conn).store("in", "secret", numbered(0))
		h.awaitTrouble("wait", "client "+client+" may not publish")
		h.wantNoneReady(h.ch, "secret")
		spec.Publish = []string{h.prefix + "secret"}
		r.addClient(0, client, spec)
		h.expect(h.subscribe(h.ch, "secret"), false, 0)
	})
}

func TestGroupSizeOfTwoGivesThreeReplicas(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 3))
		h.declare("jobs", true, amqp091.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 2})
		if n := h.Queue(h.prefix + "jobs").Spec.Replicas; n != 3 {
			t.Errorf("it has %d replicas", n)
		}
	})
}

func TestDeadLetterKeepsLargeHeaders(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h, trace := newHost(start(t, 3)), strings.Repeat("at Handler.run\n", 7000)
		h.declare("work", true, amqp091.Table{argExchange: "dead"})
		h.declare("wait", true, amqp091.Table{argExchange: "", argKey: "work", argTTL: 1})
		h.declare("audit", true, nil)
		h.exchange("dead", "fanout", "", "wait", "audit")
		m := numbered(0)
		m.Headers = amqp091.Table{"x-exception-stacktrace": trace}
		h.publisher(h.conn).store("", "work", m)
		jobs := h.subscribe(h.ch, "work")
		h.Check(h.expect(jobs, false, 0).Reject(false))
		for i, deliveries := range []<-chan amqp091.Delivery{h.subscribe(h.ch, "audit"), jobs} {
			d := h.expect(deliveries, false, 0)
			if deaths, _ := d.Headers["x-death"].([]any); d.Headers["x-exception-stacktrace"] != trace || len(deaths) != i+1 {
				t.Errorf("the headers are %.200v", d.Headers)
			}
		}
	})
}
