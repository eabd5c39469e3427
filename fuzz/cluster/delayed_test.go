//go:build system

package cluster

import (
	"encoding/binary"
	"errors"
	"flag"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/wire/routing"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

var (
	delayedCount = flag.Int("delayed", 1_000_000, "the messages of TestMillionDelayedMessages")
	// delayedFor leaves time for all steps before the messages are due. If they take longer, the test shows less.
	delayedFor = flag.Duration("delayed-for", 4*time.Minute, "how long those messages wait")
)

// delayQueue has the messages until they are due.
var delayQueue = routing.DelayQueue("later")

// A million messages of a delayed exchange are due at one moment. They outlast a kill of their leader and a rolling
// restart, and are restored into a second cluster. Each cluster then delivers each once, none early, in one term.
func TestMillionDelayedMessages(t *testing.T) {
	tier.Long(t)
	start := func() *rig { return newRigOn(t, testbed.Options{Bin: weida, AMQP: true}, make([]*powercut.Disk, 3)) }
	source := start()
	login, err := source.AddAMQPClient(source.ctx)
	source.must(err)
	due := time.Now().Add(*delayedFor)
	note := func(what string) { t.Logf("%s, %v before the due time", what, time.Until(due).Round(time.Second)) }
	source.publishDelayed(login, due)
	note("published")

	leader := source.named(source.awaitLive(delayQueue, "all are stored", allPresent).Leader)
	source.kill(leader)
	source.awaitLive(delayQueue, "another node leads", func(l status.Live) bool {
		return allPresent(l) && l.Leader != leader.Name
	})
	source.start(leader)
	for _, x := range source.nodes {
		source.within(hang, "the cluster is healthy", func() error { return source.command("status", "--wait", "healthy") })
		source.stop(x)
		source.start(x)
	}
	note("restarted")

	file, target := filepath.Join(t.TempDir(), "backup"), start()
	source.must(source.command("backup", "--out", file))
	target.must(target.command("restore", file))
	note("restored")
	for name, r := range map[string]*rig{"source": source, "restored": target} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			own := *r
			own.t = t
			own.consumeDelayed(login, due)
		})
	}
}

func allPresent(l status.Live) bool { return l.Present() == uint64(*delayedCount) }

func (r *rig) openChannel(login *url.Userinfo) *amqp091.Channel {
	var conn *amqp091.Connection
	r.within(hang, "the listener serves", func() (err error) {
		conn, err = amqp091.DialConfig(r.nodes[0].AMQPURL(login), amqp091.Config{Heartbeat: hang})
		return err
	})
	r.t.Cleanup(func() { _ = conn.Close() }) // fails if its node has restarted
	ch, err := conn.Channel()
	r.must(err)
	return ch
}

func (r *rig) publishDelayed(login *url.Userinfo, due time.Time) {
	ch := r.openChannel(login)
	r.must(ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false,
		amqp091.Table{"x-delayed-type": "fanout"}))
	_, err := ch.QueueDeclare("jobs", true, false, false, false, nil)
	r.must(errors.Join(err, ch.QueueBind("jobs", "", "later", false, nil), ch.Confirm(false)))
	const window = 4096
	confirms := make([]*amqp091.DeferredConfirmation, *delayedCount)
	for i := range *delayedCount + window {
		if i >= window && !confirms[i-window].Wait() {
			r.t.Fatal(errNoAck)
		}
		if i < *delayedCount {
			confirms[i], err = ch.PublishWithDeferredConfirm("later", "", true, false, amqp091.Publishing{
				Headers: amqp091.Table{"x-delay": time.Until(due).Milliseconds() + 1},
				Body:    binary.BigEndian.AppendUint32(nil, uint32(i)),
			})
			r.must(err)
		}
	}
}

func (r *rig) consumeDelayed(login *url.Userinfo, due time.Time) {
	ch := r.openChannel(login)
	r.must(ch.Qos(2000, 0, false))
	deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
	r.must(err)
	var term uint64
	var pause time.Duration
	seen, last := make([]bool, *delayedCount), due
	for n := 1; n <= *delayedCount; n++ {
		var d amqp091.Delivery
		select {
		case d = <-deliveries:
		case <-time.After(time.Until(last) + hang):
		}
		if len(d.Body) != 4 {
			r.t.Fatalf("delivery %d does not come", n)
		}
		i := binary.BigEndian.Uint32(d.Body)
		if early := time.Until(due); early > 0 || seen[i] {
			r.t.Fatalf("message %d is %v early; it is repeated: %t", i, early, seen[i])
		}
		seen[i] = true
		pause = max(pause, time.Since(last))
		last = time.Now()
		if n == 1 {
			term = r.awaitLive("jobs", "the queue has a leader", func(status.Live) bool { return true }).Term
		}
		if n%500 == 0 {
			r.must(d.Ack(true))
		}
	}
	r.t.Logf("all have arrived %v after the due time; the longest pause was %v", last.Sub(due), pause)
	r.awaitLive(delayQueue, "the exchange is empty", func(l status.Live) bool { return l.Present() == 0 })
	end := r.awaitLive("jobs", "the queue is empty", func(l status.Live) bool { return l.Present() == 0 })
	if end.Term != term || end.Accepted != uint64(*delayedCount) {
		r.t.Errorf("the term was %d, and the queue now has %+v", term, end)
	}
}
