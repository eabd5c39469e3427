//go:build system

package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// The node of an idle AMQP consumer is killed. The queue's leader ends that consumer's stream before the idle timeout,
// and gives every later message to another consumer, on its only attempt.
func TestConsumerOfKilledNodeGetsNothing(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const name, messages = "work", 10
	m := newMaintenanceWith(t, 3, testbed.Options{Bin: weida, AMQP: true})
	login, err := m.AddAMQPClient(m.ctx)
	m.must(err)
	leader, victim := m.nodes[0], m.nodes[2]
	q := m.addQueue(name, 0)
	q.spec.Placement.PreferredLeader = leader.Name
	m.apply(name, q.spec)
	m.awaitLeader(name, leader)
	consume := func(x *node) (*amqp091.Channel, <-chan amqp091.Delivery) {
		conn, err := amqp091.DialConfig(x.AMQPURL(login), amqp091.Config{Heartbeat: hang})
		m.must(err)
		t.Cleanup(func() { _ = conn.Close() }) // fails if its node is dead
		ch, err := conn.Channel()
		m.must(err)
		m.must(errors.Join(ch.Qos(messages, 0, false), ch.Confirm(false)))
		deliveries, err := ch.Consume(name, "", false, false, false, false, nil)
		m.must(err)
		return ch, deliveries
	}

	consume(victim)
	m.kill(victim)
	m.within(hang, "the dead consumer is not attached", func() error {
		users, err := leader.API.Users(m.ctx, name, status.Subscriptions)
		if slices.ContainsFunc(users, func(u adminclient.User) bool { return u.Attached }) {
			return fmt.Errorf("the subscriptions are %+v", users)
		}
		return err
	})
	m.within(30*time.Second, "the leader logs why", func() error {
		if !strings.Contains(leader.Output(1<<20), "a node that forwards does not answer") {
			return errors.New("only the idle timeout has ended the stream")
		}
		return nil
	})

	ch, deliveries := consume(leader)
	for i := range messages {
		confirm, err := ch.PublishWithDeferredConfirm("", name, true, false, amqp091.Publishing{Body: fmt.Append(nil, i)})
		if m.must(err); !confirm.Wait() {
			t.Fatal(errNoAck)
		}
	}
	m.within(hang, "all messages have arrived", arrivals(t, deliveries, messages))
}

// arrivals returns a condition that holds once the bodies 0 to n-1 have arrived in order, as first deliveries.
func arrivals(t *testing.T, deliveries <-chan amqp091.Delivery, n int) func() error {
	next := 0
	return func() error {
		for ; next < n; next++ {
			select {
			case d := <-deliveries:
				if string(d.Body) != strconv.Itoa(next) || d.Redelivered {
					t.Fatalf("delivery %d is %q; redelivered: %v", next, d.Body, d.Redelivered)
				}
			default:
				return fmt.Errorf("%d have arrived", next)
			}
		}
		return nil
	}
}
