//go:build full

package amqptest

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
)

// team is a cluster with the client shop, which uses node 0 over all protocols.
type team struct {
	rig
	amqpURL string
	http    *http.Client
}

// withLimits runs a test in virtual time.
func withLimits(t *testing.T, nodes int, limits control.ClientLimits, test func(*testing.T, *team)) {
	t.Helper()
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := &team{rig: start(t, nodes, func(c *broker.Config) { c.API = "127.0.0.1:0" })}
		r.Until("it is upgraded", func() bool { return r.Any().Registry().ClusterVersion == control.MaxClusterVersion })
		r.limit(limits)
		authority, err := r.Configs[0].Identity.Authority()
		r.Check(err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(authority)
		secure := &tls.Config{RootCAs: roots}
		r.http = &http.Client{Transport: &http.Transport{DialContext: socket.Dial, TLSClientConfig: secure}}
		t.Cleanup(r.http.CloseIdleConnections)
		test(t, r)
	})
}

func (r *team) limit(limits control.ClientLimits) {
	r.T.Helper()
	all := []string{"*"}
	r.amqpURL = r.addClient(0, "shop", control.ClientSpec{
		Publish: all, Consume: all, Admin: all, Limits: &limits,
		Exchanges: control.ExchangePermissions{Publish: all, Consume: all, Admin: all},
	})
	time.Sleep(time.Second) // the rates fill up
}

func (r *team) nativeOptions() client.Options {
	o := r.ClientOptions(0)
	o.Identity, o.Single = r.Identity("shop"), true
	return o
}

// call makes an HTTP request, and returns the status with the body.
func (r *team) call(method, path string, body []byte) string {
	req, _ := http.NewRequestWithContext(r.Ctx, method, fmt.Sprint("https://", r.Nodes[0].APIAddr(), path),
		bytes.NewReader(body))
	req.Header.Set("Authorization", "Bearer "+tokenOf("shop"))
	req.Header.Set("X-Weida", "1")
	res, err := r.http.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	answer, _ := io.ReadAll(res.Body)
	return fmt.Sprint(res.StatusCode, " ", string(answer))
}

func (r *team) wantAnswer(answer, code, part string) {
	r.T.Helper()
	if !strings.HasPrefix(answer, code) || !strings.Contains(answer, part) {
		r.T.Errorf("got %.400s, want %s with %q", answer, code, part)
	}
}

// use returns what shop uses of node 0. It fails the test if another node has counted a publish.
func (r *team) use() status.ClientUse {
	r.T.Helper()
	list, err := r.Admin(0).ClientUses(r.Ctx, "shop")
	r.Check(err)
	for _, other := range list.Items[1:] {
		if other.Messages > 0 {
			r.T.Errorf("another node has counted %+v", other)
		}
	}
	return list.Items[0]
}

// takes fails the test unless f takes about that many seconds.
func (r *team) takes(seconds float64, f func()) {
	r.T.Helper()
	began := time.Now()
	f()
	if got := time.Since(began).Seconds(); got < seconds-0.2 || got > seconds+1.5 {
		r.T.Errorf("it took %.2f s, want %v", got, seconds)
	}
}

// sendAll publishes without waiting for each result.
func (r *team) sendAll(p *client.Producer, n, size int) {
	var results sync.WaitGroup
	for range n {
		results.Add(1)
		m := client.Message{Body: bytes.NewReader(make([]byte, size)), Length: int64(size)}
		if err := p.Send(r.Ctx, m, func(res client.Result) {
			defer results.Done()
			if res.Outcome != client.OK {
				r.T.Errorf("the result is %+v", res)
			}
		}); err != nil {
			r.T.Error(err)
			return
		}
	}
	results.Wait()
}

func (r *team) queueOn(node string) string {
	return r.queueForPublishing(control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{node}}})
}

func TestClientLimitOfConnections(t *testing.T) {
	withLimits(t, 1, control.ClientLimits{}, func(t *testing.T, r *team) {
		queue := r.backlog(control.QueueSpec{}, 0)
		first, second, native := r.connectTo(r.amqpURL), r.connectTo(r.amqpURL), r.Dial(r.nativeOptions())
		r.sendAll(r.Producer(native, queue, client.ProducerOptions{Want: wire.Accepted()}), 1, 1)
		r.limit(control.ClientLimits{Connections: 2})
		r.publisher(first).store("", queue, amqp091.Publishing{}) // a lower limit closes nothing
		r.Check(second.Close())

		if _, err := dial(r.amqpURL, amqp091.Config{}); err == nil { // the library hides the reason
			t.Error("a third AMQP connection is open")
		}
		third, err := client.Dial(r.Ctx, r.nativeOptions())
		if err == nil {
			_, err = third.Producer(r.Ctx, queue, client.ProducerOptions{Want: wire.Accepted(), Patience: time.Second})
			third.Close()
		}
		if !strings.Contains(fmt.Sprint(err), "spec.limits.connections is 2") {
			t.Errorf("a third QUIC connection got %v", err)
		}
		path := "/v1/queues/" + queue + "/messages"
		r.wantAnswer(r.call("POST", path, nil), "429", "spec.limits.connections is 2")
		r.wantAnswer(r.call("POST", path+"/settle", nil), "400", "the body is empty")
		r.connect(0) // another client

		native.Close()
		r.Until("there is room", func() bool { return r.use().Connections == 1 })
		r.wantAnswer(r.call("POST", path, nil), "200", "")
		r.connectTo(r.amqpURL)
		if u := r.use(); u.Connections != 2 || u.RefusedConnections < 3 {
			t.Errorf("%+v", u)
		}
		r.wantAnswer(r.call("GET", "/v1/client-limits", nil), "200", `"shop"`)
		r.wantAnswer(r.call("PUT", "/v1/clients/shop", []byte(`{"spec":{"limits":{}}}`)), "403", "the role admin")
	})
}

func TestClientLimitOfConsumers(t *testing.T) {
	withLimits(t, 3, control.ClientLimits{Consumers: 4}, func(t *testing.T, r *team) {
		queue, stream := r.queueOn("n2"), r.stream(0)
		conn, native := r.connectTo(r.amqpURL), r.Dial(r.nativeOptions())
		_, err := r.channel(conn).Consume("absent", "", false, false, false, false, nil)
		r.wantException(err, amqp091.NotFound, "")
		ch := r.channel(conn)
		r.Check(ch.Qos(1, 0, false))
		r.subscribe(ch, queue)
		r.subscribe(ch, stream)
		_, err = ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
		r.Check(err)
		forwarded := r.Consumer(native, queue, client.ConsumerOptions{})

		const named = "spec.limits.consumers is 4"
		_, err = r.channel(conn).Consume(queue, "", false, false, false, false, nil)
		r.wantException(err, amqp091.ResourceError, named)
		if _, err := native.Consumer(r.Ctx, queue, client.ConsumerOptions{}); !strings.Contains(fmt.Sprint(err), named) {
			t.Errorf("a fifth consumer over QUIC got %v", err)
		}
		receive := "/v1/queues/" + queue + "/messages/receive"
		r.wantAnswer(r.call("POST", receive, nil), "429", named)

		r.Check(ch.Cancel(queue, false))
		r.wantAnswer(r.call("POST", receive, nil), "200", "")
		r.subscribe(ch, queue)
		r.Check(ch.Close())
		afterClose := r.use().Consumers
		forwarded.Close()
		time.Sleep(time.Second)
		if u := r.use(); afterClose != 1 || u.Consumers != 0 {
			t.Errorf("%d consumers counted after the channel's close, and at last %+v", afterClose, u)
		}
	})
}

func TestClientRateCoversAllProtocols(t *testing.T) {
	withLimits(t, 3, control.ClientLimits{MessagesPerSecond: 20}, func(t *testing.T, r *team) {
		const each = 20
		near, far := r.queueOn("n1"), r.queueOn("n2")
		r.MakeExchange("both", control.ExchangeFanout, control.Binding{Queue: near}, control.Binding{Queue: far})
		native, o := r.Dial(r.nativeOptions()), client.ProducerOptions{Want: wire.Stored(wire.Written)}
		routed, err := native.ExchangeProducer(r.Ctx, "both", o)
		r.Check(err)
		var publishers sync.WaitGroup
		r.takes(11, func() { // 240 copies, of which the first second's pass at once
			for _, p := range []*client.Producer{r.Producer(native, near, o), r.Producer(native, far, o), routed} {
				publishers.Go(func() { r.sendAll(p, each, 1) })
			}
			for _, to := range [][2]string{{"", near}, {"", far}, {"both", ""}} {
				p := r.publisher(r.connectTo(r.amqpURL))
				publishers.Go(func() {
					for range each {
						p.store(to[0], to[1], amqp091.Publishing{})
					}
				})
			}
			for _, to := range []string{"queues/" + near, "queues/" + far, "exchanges/both"} {
				publishers.Go(func() {
					for range each {
						r.wantAnswer(r.call("POST", "/v1/"+to+"/messages", nil), "200", "")
					}
				})
			}
			publishers.Wait()
		})
		if u, stored := r.use(), r.Live(near).In+r.Live(far).In; u.Messages != 12*each || stored != 12*each {
			t.Errorf("%d messages are stored, and the use is %+v", stored, u)
		}
	})
}

// Each body takes longer than any timeout of a client, a stream or a forwarding node.
func TestClientRateLetsLargeBodiesPass(t *testing.T) {
	const size, seconds = 1 << 20, 64
	withLimits(t, 3, control.ClientLimits{BytesPerSecond: size / seconds}, func(t *testing.T, r *team) {
		near, far := r.queueOn("n1"), r.queueOn("n2")
		native, o := r.Dial(r.nativeOptions()), client.ProducerOptions{Want: wire.Stored(wire.Written)}
		path := "/v1/queues/" + near + "/messages"
		r.takes(0, func() { r.wantAnswer(r.call("POST", path, make([]byte, size)), "200", "") })
		r.takes(0, func() { r.wantAnswer(r.call("POST", path, []byte("x")), "429", "spec.limits.bytesPerSecond") })
		r.takes(2*seconds, func() { r.sendAll(r.Producer(native, near, o), 2, size) })
		r.takes(2*seconds, func() { r.sendAll(r.Producer(native, far, o), 2, size) })
		conn, err := dial(r.amqpURL, amqp091.Config{Heartbeat: 2 * time.Second})
		r.Check(err)
		defer conn.Close()
		p := r.publisher(conn)
		r.takes(seconds, func() { p.store("", near, amqp091.Publishing{Body: make([]byte, size)}) })
		waiting := p.begin("", near, amqp091.Publishing{})
		r.takes(1, func() {
			r.limit(control.ClientLimits{})
			p.await(waiting, true)
		})
	})
}

func TestSlowedProducerFollowsItsLeader(t *testing.T) {
	withLimits(t, 3, control.ClientLimits{MessagesPerSecond: 10}, func(t *testing.T, r *team) {
		queue := r.queueForPublishing(control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: "n2"}})
		r.Until("n2 leads", func() bool { return r.Live(queue).Leader == "n2" })
		p := r.Producer(r.Dial(r.nativeOptions()), queue, client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Written)})
		var sending sync.WaitGroup
		sending.Go(func() { r.sendAll(p, 100, 1) })
		time.Sleep(3 * time.Second)
		r.Stop(1)
		sending.Wait()
		if in := r.Live(queue).In; in != 100 {
			t.Errorf("%d messages are stored", in)
		}
	})
}

func TestClientRateSlowsDeclaresAndConnections(t *testing.T) {
	withLimits(t, 1, control.ClientLimits{MessagesPerSecond: 1}, func(_ *testing.T, r *team) {
		queue, p := r.backlog(control.QueueSpec{}, 0), r.publisher(r.connectTo(r.amqpURL))
		r.takes(5, func() { // 40 at once, and then 2 a second
			for i := range 50 {
				r.Check(p.QueueBind(queue, fmt.Sprint(i), "amq.direct", false, nil))
			}
		})
		r.takes(0, func() { p.store("", queue, amqp091.Publishing{}) })
		r.takes(0, func() { r.Check(r.channel(r.connect(0)).QueueBind(queue, "other", "amq.direct", false, nil)) })
		r.takes(2, func() { // 40 a second
			for range 80 {
				r.Check(r.connectTo(r.amqpURL).Close())
			}
		})
	})
}

// slow makes the connection of a channel wait for 30 s at its next publish.
func (r *team) slow(ch *amqp091.Channel, queue string) {
	r.Check(ch.Publish("", queue, false, false, amqp091.Publishing{Body: make([]byte, 30_000)}))
}

func TestSlowedTimeCountsTowardNoAckTimeout(t *testing.T) {
	withLimits(t, 1, control.ClientLimits{BytesPerSecond: 1000}, func(t *testing.T, r *team) {
		const timeout = 2 * time.Second
		queue := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{AckTimeout: control.Duration(timeout)}}, 3)
		out, conn := r.backlog(control.QueueSpec{}, 0), r.connectTo(r.amqpURL)
		plain, transacted, hung := r.channel(conn), r.channel(conn), r.channel(conn)
		r.Check(transacted.Tx())
		first, second, closed := r.take(plain, queue, false, 0), r.take(transacted, queue, false, 1), closure(hung)
		r.take(hung, queue, false, 2)
		r.Check(second.Ack(false))
		time.Sleep(timeout * 3 / 4)
		r.slow(plain, out)
		r.slow(plain, out)
		r.Check(first.Ack(false))
		r.takes(30, func() { r.Check(transacted.TxCommit()) })
		if live := r.Live(queue); live.TimedOut != 0 {
			t.Errorf("%+v", live)
		}
		began := time.Now()
		r.wantException(receive(r.rig, closed), amqp091.PreconditionFailed, "timed out")
		if live := r.Live(queue); live.Accepted != 2 || live.TimedOut != 1 || time.Since(began) > 2*timeout {
			t.Errorf("after %v: %+v", time.Since(began), live)
		}
	})
}

func TestSlowedTimeCountsTowardNoExpiry(t *testing.T) {
	withLimits(t, 1, control.ClientLimits{BytesPerSecond: 150}, func(t *testing.T, r *team) {
		const expires = 70 * time.Second // longer than declares hold a queue
		p := r.publisher(r.connectTo(r.amqpURL))
		r.slow(p.Channel, r.backlog(control.QueueSpec{}, 0))
		_, err := p.QueueDeclare("brief", true, false, false, false, amqp091.Table{"x-expires": expires.Milliseconds()})
		r.Check(err)
		r.takes(199, func() { p.store("", "brief", amqp091.Publishing{}) })
		began := time.Now()
		r.AwaitGone("brief")
		if took := time.Since(began); took < expires-time.Second || took > 2*expires+time.Second {
			t.Errorf("the queue ended after %v", took)
		}
	})
}

// A publisher without confirms loses nothing of what waits in the socket of a node that stops.
func TestStoppingNodeReadsWhatItHasSlowed(t *testing.T) {
	withLimits(t, 1, control.ClientLimits{MessagesPerSecond: 1}, func(t *testing.T, r *team) {
		queue := r.backlog(control.QueueSpec{}, 0)
		ch := r.channel(r.connectTo(r.amqpURL))
		for range 100 {
			r.Check(ch.Publish("", queue, false, false, amqp091.Publishing{}))
		}
		time.Sleep(time.Second)
		r.Restart(0)
		r.awaitCounts(queue, 100, 0)
	})
}
