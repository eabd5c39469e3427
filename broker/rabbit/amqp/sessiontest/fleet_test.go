//go:build full

package sessiontest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// A fleet is an exchange whose subscribers have temporary queues, and come and go while jobs are published. The
// exchange may hash, delay, and have an alternate. The ledger of a session needs fixed routes, so a fleet has its own.

const (
	fleetSteps = 16
	fleetKeys  = 6
	fleetPause = 6 * time.Second
	// changeTime is how long all nodes may take to see that a subscriber has come or gone, and a job to reach one.
	changeTime = 400 * time.Millisecond
)

// period is a time from its first moment to its last.
type period struct{ from, to time.Time }

func (p period) overlaps(other period) bool {
	return !p.to.Before(other.from) && !other.to.Before(p.from)
}

// subscriber consumes a queue of the fleet.
type subscriber struct {
	name       string
	conn       *amqp091.Connection
	socket     net.Conn
	bound      time.Time
	ended      time.Time // zero while it runs
	autoDelete bool
}

// job is a message that its publisher was told about.
type job struct {
	number, key int
	delay       time.Duration
	routed      period // the exchange has routed it within this time
	mandatory   bool
	returned    bool
}

type arrival struct {
	number int
	by     *subscriber
	at     time.Time
}

// fleet is used by one goroutine, apart from mu and what it guards.
type fleet struct {
	s      *session
	random *rand.Rand
	name   string
	home   int // the node of the publisher

	hashes, delays, alternate bool
	rest                      *subscriber // consumes what the alternate exchange gets
	publisher                 *amqp091.Channel
	returns                   chan amqp091.Return

	subscribers []*subscriber
	jobs        []*job
	changes     []period // in which a subscriber has come or gone
	pauses      []period // each with its recovery
	err         error    // the first

	mu       sync.Mutex
	arrivals []arrival // guarded by mu; in order
}

// runFleet takes the steps of a round.
func (s *session) runFleet() {
	f := &fleet{
		s: s, random: rand.New(rand.NewPCG(s.random.Uint64(), 0)), name: s.newName("temporary"),
		home: s.random.IntN(nodes), hashes: !s.oneIn(3), delays: s.oneIn(2),
	}
	s.beginFault(interruption, "the fleet %s runs; it hashes: %t; it delays: %t", f.name, f.hashes, f.delays)
	s.round.busy = true
	s.round.cutOff = true
	s.background(f.run, func() {
		if f.err != nil {
			s.failf("in the fleet %s, %v", f.name, f.err)
		}
	})
	if !s.runUntil(5*patience, func() bool { return s.scheduled == 0 }) {
		s.failf("the fleet %s does not end", f.name)
	}
}

func (f *fleet) logf(format string, args ...any) { f.s.post(func() { f.s.logf(format, args...) }) }

// ok records an error, and reports whether the fleet has had none.
func (f *fleet) ok(err error) bool {
	f.err = cmp.Or(f.err, err)
	return f.err == nil
}

func anyOf[T any](f *fleet, values ...T) T { return values[f.random.IntN(len(values))] }

func (f *fleet) run() {
	if !f.declare() {
		return
	}
	f.subscribe()
	for i := 0; i < fleetSteps && f.err == nil; i++ {
		anyOf(f, f.publish, f.publish, f.publish, f.subscribe, f.subscribe, f.end, f.end, f.pause)()
		time.Sleep(anyOf(f, 0, changeTime, 2*changeTime))
	}
	time.Sleep(2 * fleetPause) // the longest delay has ended
	for _, j := range f.jobs {
		f.ok(f.audit(j))
	}
	f.ok(f.auditOrder())
	for _, name := range []string{f.name, f.rest.name} {
		f.ok(f.publisher.ExchangeDelete(name, false, false))
	}
	for _, sub := range append(f.running(), f.rest) {
		if sub.conn.IsClosed() {
			f.ok(fmt.Errorf("%s has ended without a cause", sub.name))
		} else {
			f.ok(sub.conn.Close())
		}
	}
}

// connect returns nil after an error.
func (f *fleet) connect(node int) (*subscriber, *amqp091.Channel) {
	sub := &subscriber{name: fmt.Sprint(f.name, "-", len(f.subscribers))}
	dial := func(network, address string) (_ net.Conn, err error) {
		sub.socket, err = virtual.Dial(network, address)
		return sub.socket, err
	}
	var err error
	sub.conn, err = amqp091.DialConfig("amqp://"+f.s.Nodes[node].AMQPAddr().String(), amqp091.Config{Dial: dial})
	if !f.ok(err) {
		return nil, nil
	}
	f.s.T.Cleanup(func() { _ = sub.socket.Close() }) // it is closed unless the session has failed
	ch, err := sub.conn.Channel()
	if !f.ok(err) {
		return nil, nil
	}
	return sub, ch
}

func (f *fleet) declare() bool {
	own, ch := f.connect(f.home)
	if own == nil {
		return false
	}
	kind, arguments := "fanout", amqp091.Table{}
	if f.hashes {
		kind = "x-consistent-hash"
	}
	if f.delays {
		arguments["x-delayed-type"] = kind
		kind = "x-delayed-message"
	}
	own.name = f.name + "-rest"
	f.rest = own
	f.alternate = anyOf(f, true, false)
	if f.alternate {
		arguments["alternate-exchange"] = own.name
	}
	f.ok(ch.ExchangeDeclare(own.name, "fanout", true, false, false, false, nil))
	f.consume(own, ch, own.name, true)
	f.publisher = ch
	f.returns = ch.NotifyReturn(make(chan amqp091.Return, 1))
	return f.ok(errors.Join(ch.ExchangeDeclare(f.name, kind, true, false, false, false, arguments), ch.Confirm(false)))
}

func (f *fleet) consume(sub *subscriber, ch *amqp091.Channel, exchange string, exclusive bool) {
	_, err := ch.QueueDeclare(sub.name, !exclusive, !exclusive, exclusive, false, nil)
	f.ok(errors.Join(err, ch.QueueBind(sub.name, "1", exchange, false, nil)))
	deliveries, err := ch.Consume(sub.name, "", false, false, false, false, nil)
	if !f.ok(err) {
		return
	}
	f.s.goroutines.Go(func() {
		for d := range deliveries {
			number, _ := strconv.Atoi(string(d.Body))
			f.mu.Lock()
			f.arrivals = append(f.arrivals, arrival{number, sub, time.Now()})
			f.mu.Unlock()
			_ = d.Ack(false) // it fails once the subscriber is killed
		}
	})
}

func (f *fleet) running() []*subscriber {
	return filter(f.subscribers, func(sub *subscriber) bool { return sub.ended.IsZero() })
}

func (f *fleet) subscribe() {
	began, node, exclusive := time.Now(), f.random.IntN(nodes), anyOf(f, true, false)
	sub, ch := f.connect(node)
	if sub == nil {
		return
	}
	f.logf("%s subscribes at n%d; its queue is exclusive: %t", sub.name, node+1, exclusive)
	f.consume(sub, ch, f.name, exclusive)
	sub.bound = time.Now()
	sub.autoDelete = !exclusive
	f.subscribers = append(f.subscribers, sub)
	f.changes = append(f.changes, period{began, sub.bound})
}

// end kills a subscriber, or lets it close its connection.
func (f *fleet) end() {
	if len(f.running()) == 0 {
		return
	}
	sub, killed := anyOf(f, f.running()...), anyOf(f, true, true, false)
	f.logf("%s ends; it is killed: %t", sub.name, killed)
	sub.ended = time.Now()
	if killed {
		f.ok(sub.socket.Close())
	} else {
		f.ok(sub.conn.Close())
	}
	f.changes = append(f.changes, period{sub.ended.Add(-changeTime), time.Now().Add(changeTime)})
}

func (f *fleet) publish() {
	var delay time.Duration
	if f.delays {
		delay = anyOf(f, 0, 500*time.Millisecond, 3*time.Second, fleetPause+time.Second)
	}
	mandatory := anyOf(f, true, false)
	f.logf("%s gets jobs from %d on; their delay is %v; they are mandatory: %t", f.name, len(f.jobs), delay, mandatory)
	for key := 0; key < fleetKeys && f.err == nil; key++ {
		j := &job{number: len(f.jobs), key: key, delay: delay, mandatory: mandatory}
		j.routed.from = time.Now().Add(delay)
		m := amqp091.Publishing{Body: []byte(strconv.Itoa(j.number)), Headers: amqp091.Table{"x-delay": delay.Milliseconds()}}
		confirm, err := f.publisher.PublishWithDeferredConfirm(f.name, strconv.Itoa(key), mandatory, false, m)
		if f.ok(err) && !confirm.Wait() {
			f.ok(fmt.Errorf("job %d gets a nack without a cause", j.number))
		}
		j.routed.to = time.Now().Add(delay)
		j.returned = len(f.returns) > 0
		if j.returned {
			<-f.returns
		}
		f.jobs = append(f.jobs, j)
	}
}

// pause cuts off another node than the publisher's, and publishes before its end and after it.
func (f *fleet) pause() {
	time.Sleep(changeTime) // the control group has the last change
	began, node := time.Now(), (f.home+1+f.random.IntN(nodes-1))%nodes
	f.logf("n%d pauses", node+1)
	f.s.Network.Set(relay.Faults{Delay: f.s.delay, Cut: relay.Isolate(node, false)})
	time.AfterFunc(fleetPause, func() { f.s.Network.Set(relay.Faults{Delay: f.s.delay}) })
	for time.Since(began) < fleetPause+time.Second {
		f.publish()
		time.Sleep(anyOf[time.Duration](f, 1, 2) * time.Second)
	}
	time.Sleep(2 * recoveryTime)
	f.pauses = append(f.pauses, period{began, time.Now()})
}

// window returns the time within which a job was routed and delivered.
func (f *fleet) window(j *job) period {
	w := period{j.routed.from, j.routed.to.Add(changeTime)}
	for _, p := range f.pauses {
		if w.overlaps(p) && p.to.After(w.to) {
			w.to = p.to
		}
	}
	return w
}

// audit checks who has got a job. If no subscriber has come or gone meanwhile, that is certain.
func (f *fleet) audit(j *job) error {
	f.mu.Lock()
	got := filter(f.arrivals, func(a arrival) bool { return a.number == j.number })
	f.mu.Unlock()
	var members int // that have got it, without rest
	for i, a := range got {
		twice := func(b arrival) bool { return b.by == a.by || (f.hashes && a.by != f.rest && b.by != f.rest) }
		switch {
		case a.at.Before(j.routed.from):
			return fmt.Errorf("job %d is early", j.number)
		case j.returned || slices.ContainsFunc(got[:i], twice):
			return fmt.Errorf("job %d is repeated by %s", j.number, a.by.name)
		case a.by != f.rest:
			members++
		}
	}
	w := f.window(j)
	if slices.ContainsFunc(f.changes, w.overlaps) {
		return nil
	}
	want := len(filter(f.subscribers, func(sub *subscriber) bool {
		return sub.bound.Before(w.from) && (sub.ended.IsZero() || sub.ended.After(w.to))
	}))
	if want == 0 && j.delay > 0 && !f.alternate && f.meetsOwnerless(w) { // it waits for the next subscriber
		return nil
	}
	if f.hashes {
		want = min(want, 1)
	}
	toRest, back := want == 0 && f.alternate, want == 0 && !f.alternate && j.mandatory && j.delay == 0
	if members != want || (len(got) > members) != toRest || j.returned != back {
		return fmt.Errorf("job %d with a delay of %v is misrouted: %d of %d subscribers have it, and %d others; it has "+
			"come back: %t", j.number, j.delay, members, want, len(got)-members, j.returned)
	}
	return nil
}

// auditOrder checks that the jobs of a key stay with one subscriber and in order, until one comes or goes.
func (f *fleet) auditOrder() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, a := range f.arrivals {
		for _, b := range f.arrivals[:i] {
			first, second := f.jobs[min(a.number, b.number)], f.jobs[max(a.number, b.number)]
			steady := !slices.ContainsFunc(f.changes, period{first.routed.from, f.window(second).to}.overlaps)
			switch {
			case first.key != second.key || first.delay != second.delay || f.meetsHandOver(first):
			case a.by == b.by && a.number < b.number, f.hashes && steady && a.by != b.by:
				return fmt.Errorf("the key of the jobs %d and %d is out of order, at %s and %s", b.number, a.number,
					b.by.name, a.by.name)
			}
		}
	}
	return nil
}

// meetsHandOver reports whether a job was routed while its key may have left an auto-delete queue. A later job can
// pass it.
func (f *fleet) meetsHandOver(j *job) bool {
	return slices.ContainsFunc(f.subscribers, func(sub *subscriber) bool {
		return f.hashes && sub.autoDelete && f.window(j).overlaps(period{sub.ended, sub.ended.Add(changeTime)})
	})
}

// meetsOwnerless reports whether the auto-delete queue of an ended subscriber may still exist during a period.
func (f *fleet) meetsOwnerless(p period) bool {
	return slices.ContainsFunc(f.subscribers, func(sub *subscriber) bool {
		return sub.autoDelete && p.overlaps(period{sub.ended, sub.ended.Add(5*time.Second + changeTime)})
	})
}
