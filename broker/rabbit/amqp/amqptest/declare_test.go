//go:build full

package amqptest

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// declareDurable declares a durable queue on a new channel.
func declareDurable(r rig, conn *amqp091.Connection, name string, arguments amqp091.Table) (amqp091.Queue, error) {
	return r.channel(conn).QueueDeclare(name, true, false, false, false, arguments)
}

func declareExclusive(r rig, conn *amqp091.Connection, name string) (amqp091.Queue, error) {
	return r.channel(conn).QueueDeclare(name, false, false, true, false, nil)
}

func declarePassive(r rig, conn *amqp091.Connection, name string) (amqp091.Queue, error) {
	return r.channel(conn).QueueDeclarePassive(name, false, false, false, false, nil)
}

// errorOf drops a call's result.
func errorOf[T any](_ T, err error) error { return err }

// wantRoute fails the test unless a routing key reaches exactly the queues on the first node.
func wantRoute(r rig, exchange, key string, queues ...string) {
	r.T.Helper()
	route, err := r.Admin(0).Route(r.Ctx, exchange, key)
	r.Check(err)
	if !slices.Equal(route.Queues, queues) {
		r.T.Fatalf("the key %q in %s reaches %q, want %q", key, exchange, route.Queues, queues)
	}
}

// logBuffer collects the log of nodes.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) option(c *broker.Config) { c.Log = slog.New(slog.NewTextHandler(b, nil)) }

// awaitLine waits for a line that has all the parts.
func (b *logBuffer) awaitLine(r rig, parts ...string) {
	r.T.Helper()
	r.Until("the log has "+strings.Join(parts, " "), func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return slices.ContainsFunc(strings.Split(b.text.String(), "\n"), func(line string) bool {
			return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) })
		})
	})
}

func TestDeclareCountPurgeDelete(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		name, conn := unique("jobs"), r.connect(0)
		r.wantException(errorOf(declarePassive(r, conn, name)), 404, name)
		r.Check(errorOf(declareDurable(r, conn, name, amqp091.Table{"x-message-ttl": int32(3_600_000)})))
		if s := r.Queue(name).Spec; s.Replicas != 3 || s.Durability != control.Flushed ||
			s.Delivery.TTL != control.Duration(time.Hour) {
			t.Fatalf("the spec is %+v", s)
		}
		r.wantException(errorOf(declareDurable(r, conn, name, amqp091.Table{"x-message-ttl": 5})), 406, "x-message-ttl")
		r.wantException(errorOf(r.channel(conn).QueueDeclare(name, false, false, false, false, nil)), 406, "'durable'")
		r.wantException(errorOf(declareExclusive(r, conn, name)), 405, "exclusive=false")

		p := r.publisher(conn)
		p.store("", name, amqp091.Publishing{})
		p.store("", name, amqp091.Publishing{})
		for node := range r.Nodes {
			if q, err := declareDurable(r, r.connect(node), name, nil); err != nil || q.Messages != 2 || q.Consumers != 0 {
				t.Fatalf("node %d answers %+v, %v", node, q, err)
			}
		}
		r.wantException(errorOf(r.channel(conn).QueueDelete(name, false, true, false)), 406, "not empty")
		if n, err := r.channel(conn).QueuePurge(name, false); n != 2 || err != nil {
			t.Fatalf("purged %d, %v", n, err)
		}
		r.Consumer(r.Client(), name, client.ConsumerOptions{})
		if q, err := declarePassive(r, conn, name); err != nil || q.Messages != 0 || q.Consumers != 1 {
			t.Fatalf("the passive declare answers %+v, %v", q, err)
		}
		r.wantException(errorOf(r.channel(conn).QueueDelete(name, true, false, false)), 406, "in use")

		// The name is declared again through another node, while its deletion is under way.
		before, other := r.Queue(name).Metadata.UID, r.connect(1)
		for range 2 {
			r.Check(errorOf(r.channel(conn).QueueDelete(name, false, true, false)))
		}
		r.wantException(errorOf(declarePassive(r, conn, name)), 404, name)
		deleted := r.Nodes[0].Registry().Version
		r.Until("node 1 knows of the deletion", func() bool { return r.Nodes[1].Registry().Version >= deleted })
		r.Check(errorOf(declareDurable(r, other, name, amqp091.Table{"x-message-ttl": 5})))
		r.publisher(other).store("", name, amqp091.Publishing{})
		r.Check(errorOf(declarePassive(r, conn, name)))
		if r.Queue(name).Metadata.UID == before {
			t.Fatal("the queue was not replaced")
		}
	})
}

func TestConcurrentDeclares(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		queue, exchange, own := unique("shared"), unique("shared"), unique("own")
		var all sync.WaitGroup
		owners := make(chan error, 6)
		for i := range cap(owners) {
			ch := r.channel(r.connect(i % 3))
			all.Go(func() {
				for _, err := range []error{
					ch.ExchangeDeclare(exchange, "topic", true, false, false, false, nil),
					errorOf(ch.QueueDeclare(queue, true, false, false, false, nil)),
					ch.QueueBind(queue, "a.#", exchange, false, nil),
				} {
					if err != nil {
						t.Error(err)
					}
				}
				owners <- errorOf(ch.QueueDeclare(own, false, false, true, false, nil))
			})
		}
		all.Wait()
		close(owners)
		winners := 0
		for err := range owners {
			if err == nil {
				winners++
			} else {
				r.wantException(err, 405, "another connection")
			}
		}
		if winners != 1 {
			t.Errorf("%d connections own the exclusive queue", winners)
		}
		wantRoute(r, exchange, "a.b", queue)
	})
}

func TestNamesOfRealClients(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		for _, name := range []string{
			unique("celery@host.celery.pidbox"), unique("spring.gen-a_B-c"), unique("Shop.Events:Paid--T"),
			unique("a/b/bindings?c#d%2F e ü"), "..",
		} {
			ch := r.channel(conn)
			r.Check(ch.ExchangeDeclare(name, "fanout", false, false, false, false, nil))
			r.Check(errorOf(ch.QueueDeclare(name, false, true, true, false, amqp091.Table{
				"x-queue-leader-locator": "client-local", "x-expires": 600_000,
			})))
			r.Check(ch.QueueBind("", "", name, false, nil))
			wantRoute(r, name, "", name)
			r.Check(errorOf(ch.QueuePurge(name, false)))
			r.Check(ch.QueueUnbind(name, name, name, nil))
			wantRoute(r, name, "")
			r.Check(ch.ExchangeDelete(name, true, false))
			r.Check(errorOf(ch.QueueDelete(name, false, false, false)))
		}
		r.wantException(errorOf(declareDurable(r, conn, "a\xff", nil)), 406, "UTF-8")
		r.wantException(errorOf(declareDurable(r, conn, "a\nb", nil)), 406, "control character")
		r.wantException(errorOf(declareDurable(r, conn, "amq.mine", nil)), 403, "reserved")
		r.wantException(errorOf(declarePassive(r, conn, "")), 404, "has declared no queue")
	})
}

func TestDeclareExchanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		declare := func(name, kind string, arguments amqp091.Table) error {
			return r.channel(conn).ExchangeDeclare(name, kind, true, false, false, false, arguments)
		}
		source, target, queue, ch := unique("source"), unique("target"), unique("queue"), r.channel(conn)
		r.wantException(r.channel(conn).ExchangeDeclarePassive(source, "", false, false, false, false, nil), 404, source)
		r.Check(declare(source, "topic", nil))
		r.Check(ch.ExchangeDeclarePassive(source, "", false, false, false, false, nil))
		r.wantException(declare(source, "direct", nil), 406, "'type'")
		transient := unique("transient")
		r.Check(ch.ExchangeDeclare(source, "topic", false, false, false, false, nil))
		r.Check(ch.ExchangeDeclare(transient, "topic", false, false, false, false, nil))
		r.wantException(declare(transient, "topic", nil), 406, "'durable'")
		r.wantException(declare(target, "x-random", nil), 406, `"x-random" is not supported`)
		r.wantException(declare(source, "topic", amqp091.Table{"alternate-exchange": "x"}), 406, "alternate-exchange")
		r.wantException(declare("", "direct", nil), 403, "default exchange")
		r.wantException(declare("amq.mine", "direct", nil), 403, "reserved")
		r.wantException(r.channel(conn).ExchangeDeclare(source, "topic", true, false, true, false, nil), 406, "internal")

		r.wantException(r.channel(conn).ExchangeBind(target, "#", source, false, nil), 404, target)
		r.wantException(r.channel(conn).QueueBind(queue, "#", source, false, nil), 404, queue)
		r.Check(declare(target, "fanout", nil))
		r.Check(errorOf(declareExclusive(r, conn, queue)))
		r.wantException(r.channel(conn).QueueBind(queue, "\xff", source, false, nil), 406, "UTF-8")
		r.wantException(r.channel(conn).QueueBind(queue, "", "amq.match", false, amqp091.Table{"x-match": "most"}), 406,
			"x-match")
		r.Check(ch.ExchangeBind(target, "a.*", source, false, nil))
		r.Check(ch.QueueBind(queue, "", target, false, nil))
		wantRoute(r, source, "a.b", queue)
		r.wantException(r.channel(conn).ExchangeDelete(source, true, false), 406, "in use")
		for range 2 {
			r.Check(ch.ExchangeUnbind(target, "a.*", source, false, nil))
			r.Check(ch.ExchangeDelete(source, true, false))
		}
	})
}

func TestStandardExchanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		host := unique("host")
		conn := r.connectTo(r.url(0) + host)
		ch := r.channel(conn)
		r.Check(ch.ExchangeDeclarePassive("amq.topic", "", false, false, false, false, nil))
		r.Check(ch.ExchangeDeclare("amq.topic", "topic", true, false, false, false, nil))
		if _, err := r.Admin(0).Exchange(r.Ctx, host+"/amq.topic"); err == nil {
			t.Fatal("a declare has created the exchange")
		}
		r.wantException(r.channel(conn).ExchangeDeclare("amq.topic", "direct", true, false, false, false, nil), 406, "type")
		q, err := declareExclusive(r, conn, "")
		r.Check(err)
		r.Check(ch.QueueBind(q.Name, "a.*", "amq.topic", false, nil))
		wantRoute(r, host+"/amq.topic", "a.b", host+"/"+q.Name)
		r.wantException(ch.ExchangeDelete("amq.topic", false, false), 403, "reserved")
	})
}

// A client that connects again declares its auto-delete exchange while its old queue is being deleted.
func TestAutoDeleteExchangeAfterReconnect(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		name := unique("events")
		for range 3 {
			conn := r.connect(0)
			ch := r.channel(conn)
			r.Check(ch.ExchangeDeclare(name, "fanout", false, true, false, false, nil))
			r.Check(errorOf(declareExclusive(r, conn, name)))
			r.Check(ch.QueueBind(name, "", name, false, nil))
			wantRoute(r, name, "", name)
			r.Check(conn.Close())
		}
		r.AwaitGone(name)
		conn, old := r.connect(0), r.connect(0)
		r.wantException(r.channel(conn).ExchangeDeclarePassive(name, "", false, false, false, false, nil), 404, name)

		// The old connection ends between the declare and the bind.
		ch, oldCh := r.channel(conn), r.channel(old)
		r.Check(oldCh.ExchangeDeclare(name, "fanout", false, true, false, false, nil))
		r.Check(errorOf(declareExclusive(r, old, name)))
		r.Check(oldCh.QueueBind(name, "", name, false, nil))
		r.Check(ch.ExchangeDeclare(name, "fanout", false, true, false, false, nil))
		r.Check(old.Close())
		r.Check(errorOf(declareExclusive(r, conn, name)))
		r.Check(ch.QueueBind(name, "", name, false, nil))
		wantRoute(r, name, "", name)
		r.Check(ch.QueueUnbind(name, "", name, nil))
		r.wantException(ch.QueueBind(name, "", name, false, nil), 404, "no exchange")
	})
}

// The usual retry loop: a rejected job waits in a queue with a time to live, and returns.
func TestDeclareRetryLoop(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connectTo(r.url(0) + unique("host"))
		ch := r.channel(conn)
		for range 2 {
			r.Check(errorOf(declareDurable(r, conn, "work", amqp091.Table{"x-dead-letter-exchange": "retry"})))
			r.Check(errorOf(declareDurable(r, conn, "wait", amqp091.Table{
				"x-message-ttl": 10, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work",
			})))
			r.Check(ch.ExchangeDeclare("retry", "direct", true, false, false, false, nil))
			r.Check(ch.QueueBind("wait", "work", "retry", false, nil))
		}
		r.publisher(conn).store("", "work", amqp091.Publishing{Body: []byte("job")})
		jobs := r.subscribe(ch, "work")
		for range 2 {
			r.Check(receive(r, jobs).Reject(false))
		}
		deaths, _ := receive(r, jobs).Headers["x-death"].([]any)
		if len(deaths) != 2 || deaths[1].(amqp091.Table)["queue"] != "work" ||
			deaths[1].(amqp091.Table)["count"] != int64(2) {
			t.Errorf("x-death is %v", deaths)
		}
	})
}

func TestDeclareCheck(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var log logBuffer
		r := start(t, 1, log.option, func(c *broker.Config) { c.AMQP.Declare = "" })
		r.MakeQueue("jobs", control.QueueSpec{})
		r.MakeExchange("orders", control.ExchangeTopic, control.Binding{Queue: "jobs", Key: "a"})
		conn := r.connect(0)
		ch := r.channel(conn)
		r.Check(errorOf(declareDurable(r, conn, "jobs", nil)))
		r.Check(ch.ExchangeDeclare("orders", "topic", true, false, false, false, nil))
		r.Check(ch.QueueBind("jobs", "a", "orders", false, nil))
		r.Check(ch.QueueUnbind("jobs", "b", "orders", nil))
		r.Check(errorOf(ch.QueuePurge("jobs", false)))
		r.Check(errorOf(ch.QueueDelete("missing", false, false, false)))

		bind := func(key, exchange string) error { return r.channel(conn).QueueBind("jobs", key, exchange, false, nil) }
		_, notDeleted := r.channel(conn).QueueDelete("jobs", false, false, false)
		long := strings.Repeat("n", 240)
		for want, err := range map[string]error{
			`run: weida create queue 'it'\''s' --ttl 1.5s`: errorOf(
				declareDurable(r, conn, "it's", amqp091.Table{"x-message-ttl": 1500})),
			"run: weida create exchange logs --type fanout": r.channel(conn).ExchangeDeclare(
				"logs", "fanout", true, false, false, false, nil),
			"run: weida bind orders jobs --key '#'":             bind("#", "orders"),
			"run: weida create exchange amq.topic --type topic": bind("", "amq.topic"),
			"run: weida unbind orders jobs --key a":             r.channel(conn).QueueUnbind("jobs", "a", "orders", nil),
			"run: weida delete queue jobs":                      notDeleted,
			"run: weida delete exchange orders":                 r.channel(conn).ExchangeDelete("orders", false, false),
			"an exclusive queue needs amqp.declare: admin":      errorOf(declareExclusive(r, conn, "mine")),
			"the server names needs amqp.declare: admin":        errorOf(declareDurable(r, conn, "", nil)),
			"the node's log has the long":                       errorOf(declareDurable(r, conn, long, nil)),
		} {
			r.wantException(err, 403, want)
		}
		r.wantException(notDeleted, 403, "amqp.declare: check; set that to admin, or run: weida delete")
		r.wantException(errorOf(declareDurable(r, conn, long[:100], nil)), 403,
			"check; run: weida create queue "+long[:100]+" --omit-delivery-count --priority-levels 1")
		log.awaitLine(r, "weida create queue "+long)
		reg := r.Any().Registry()
		if len(reg.Queues) != 1 || len(reg.Exchanges) != 1 || reg.Exchanges[0].Status.Bindings != 1 {
			t.Errorf("the registry has %+v and %+v", reg.Queues, reg.Exchanges)
		}
	})
}

func TestDeclarePermissionsAndAudit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var log logBuffer
		r := start(t, 1, log.option)
		own := []string{"shop.*"}
		owner := r.connectTo(r.addClient(0, "owner", control.ClientSpec{
			Admin: own, Consume: own, Exchanges: control.ExchangePermissions{Admin: own, Consume: own},
		}))
		user := r.connectTo(r.addClient(0, "user", control.ClientSpec{
			Publish: own, Exchanges: control.ExchangePermissions{Publish: own},
		}))
		setUp := func(conn *amqp091.Connection) {
			ch := r.channel(conn)
			r.Check(errorOf(declareDurable(r, conn, "shop.jobs", nil)))
			r.Check(ch.ExchangeDeclare("shop.events", "direct", true, false, false, false, nil))
			r.Check(ch.QueueBind("shop.jobs", "k", "shop.events", false, nil))
		}
		setUp(owner)
		log.awaitLine(r, "audit", "client owner (token t1)", "from=amqp://"+virtual.Host(t), "name=shop.jobs", "result=done")
		setUp(user) // it has no admin, so it succeeds only because nothing changes
		for _, err := range []error{
			errorOf(declareDurable(r, user, "shop.new", nil)),
			r.channel(user).ExchangeDeclare("shop.new", "direct", true, false, false, false, nil),
			r.channel(user).QueueBind("shop.jobs", "other", "shop.events", false, nil),
			r.channel(user).QueueUnbind("shop.jobs", "k", "shop.events", nil),
			errorOf(r.channel(user).QueuePurge("shop.jobs", false)),
			errorOf(r.channel(user).QueueDelete("shop.jobs", false, false, false)),
			r.channel(user).ExchangeDelete("shop.events", false, false),
			errorOf(declarePassive(r, owner, "secret")),
			errorOf(declareDurable(r, owner, "shop.new", amqp091.Table{
				"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "secret",
			})),
		} {
			r.wantException(err, 403, "does not have")
		}
		log.awaitLine(r, "audit", "client user", "PUT /v1/queues/shop.new", "result=denied")
		log.awaitLine(r, "audit", "client owner", "AMQP queue.declare", "secret", "result=denied")
		bindings, err := r.Admin(0).Bindings(r.Ctx, "shop.events", adminclient.ListOptions{})
		if err != nil || len(bindings) != 1 || !slices.Equal(bindings[0].CreatedBy, []string{"owner"}) {
			t.Errorf("the bindings are %+v, %v", bindings, err)
		}

		// The server names a queue within the client's prefix. The node deletes it even if the client is revoked.
		q, err := declareExclusive(r, owner, "")
		if err != nil || !strings.HasPrefix(q.Name, "shop.amq.gen-") {
			t.Fatalf("the server-named queue is %+v, %v", q, err)
		}
		r.Check(r.channel(owner).QueueBind(q.Name, "k", "shop.events", false, nil))
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindClient, Name: "owner"})
		r.AwaitGone(q.Name)
	})
}

func TestDeclareWithoutMajority(t *testing.T) {
	t.Parallel() // it mostly waits
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		conn, leaving := r.connect(0), r.connect(0)
		ch := r.channel(conn)
		setUp := func(queue string) {
			r.Check(errorOf(declareDurable(r, conn, queue, nil)))
			r.Check(ch.ExchangeDeclare("orders", "direct", true, false, false, false, nil))
			r.Check(ch.QueueBind(queue, "k", "orders", false, nil))
		}
		r.Check(errorOf(declareExclusive(r, leaving, "mine")))
		r.Stop(2)
		setUp("jobs")
		if replicas := r.Queue("jobs").Spec.Replicas; replicas != 3 {
			t.Fatalf("a queue that was declared while a node was down has %d replicas", replicas)
		}
		r.Stop(1)
		var waits sync.WaitGroup
		waits.Go(func() { leaving.Close() })
		refused, other := make(chan error, 1), r.channel(r.connect(0))
		waits.Go(func() { refused <- errorOf(other.QueueDeclare("new", true, false, false, false, nil)) })
		setUp("jobs")
		waits.Wait()
		r.wantException(<-refused, 506, "")
		r.Start(1)
		r.AwaitGone("mine")
	})
}

func TestArgumentsWithoutEffectAreRecorded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		r.Check(errorOf(declareDurable(r, conn, "jobs", amqp091.Table{"x-ha-policy": "all\n", "x-message-ttl": 5})))
		r.Check(errorOf(declareDurable(r, conn, "jobs", amqp091.Table{"x-max-in-memory-length": 1})))
		if got := r.Queue("jobs").Spec.IgnoredArguments; got != "x-ha-policy=all?" {
			t.Errorf("the spec has %q", got)
		}
	})
}
