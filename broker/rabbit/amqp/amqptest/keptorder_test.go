//go:build full

package amqptest

import (
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/testhook"
	"weida/fuzz/testbed/virtual"
)

// One publisher changes its node after each confirm, as behind a load balancer.
func TestCopiesOfSeveralNodesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	for first := range 2 {
		virtual.Test(t, func(t *testing.T) {
			a := startAbsence(t)
			a.leadControl(0)
			through := []publisher{a.p, a.publisher(a.connect(1))}
			publish := func(node, n int) {
				through[node].store("events", "", numbered(n))
				time.Sleep(time.Millisecond)
			}
			a.pause(8*time.Second, func() {
				for n := 1; n < 40; n++ {
					publish((first+n)%2, n)
				}
			})
			publish(first, 40)
			a.wantEvents(1, 41)
			a.wantOpen(a.channel2)
		})
	}
}

// The second node has its link to the subscriber's node all the time.
func TestCopiesWaitForThoseOfANodeThatIsCutOff(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.leadControl(1)
		second := a.publisher(a.connect(1))
		second.store("events", "", numbered(1))
		a.cut(firstAndThird, 8*time.Second, func() {
			a.publish(2, 3)
			time.Sleep(time.Millisecond)
			for n := 3; n < 50; n++ {
				second.store("events", "", numbered(n))
			}
		})
		a.wantEvents(1, 50)
		a.wantOpen(a.channel2)
	})
}

// The publisher goes on at the subscriber's node. That has a link to the control leader, or borrows the registry.
func TestCopiesOfTheSubscribersNodeWaitForKeptOnes(t *testing.T) {
	t.Parallel()
	for leader := range 2 {
		virtual.Test(t, func(t *testing.T) {
			a := startAbsence(t)
			a.leadControl(leader)
			own, busy := a.publisher(a.connect(2)), a.channel(a.connect(2))
			a.MakeExchange("other", control.ExchangeFanout)
			var others sync.WaitGroup
			defer others.Wait()
			others.Go(func() { // so that the node's registry always counts as recent
				for range 100 {
					a.Check(busy.Publish("other", "", false, false, numbered(0)))
					time.Sleep(50 * time.Millisecond)
				}
			})
			a.cut(firstAndThird, 9*time.Second, func() {
				a.publish(1, 2)
				time.Sleep(time.Millisecond)
				for n := 2; n < 20; n++ {
					own.store("events", "", numbered(n))
				}
			})
			a.wantEvents(1, 20)
			a.wantOpen(a.channel2)
		})
	}
}

// The subscriber's node has no link, and so does not see the note.
func TestPublisherThatMovesToAnIsolatedNodeKeepsItsOrder(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.leadControl(0)
		own := a.publisher(a.connect(2))
		var confirm *amqp091.DeferredConfirmation
		a.cut(func(from, to int) bool { return from == 2 || to == 2 }, 9*time.Second, func() {
			a.publish(1, 2)
			time.Sleep(time.Millisecond) // the confirm and the next publish take no virtual time
			confirm = own.begin("events", "", numbered(2))
		})
		own.await(confirm, true)
		a.wantEvents(1, 3)
		a.wantOpen(a.channel2)
	})
}

func TestPublisherOfANodeThatStaysIsolatedGetsItsAnswers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		own := a.publisher(a.connect(2))
		a.cut(func(from, to int) bool { return from == 2 || to == 2 }, 25*time.Second, func() {
			time.Sleep(4 * time.Second)
			for n := 1; n < 5; n++ {
				own.store("events", "", numbered(n))
			}
			a.wantClosed()
		})
	})
}

// The publisher has a new connection for each message, and changes its node more often than exactTurns.
func TestReconnectingPublisherKeepsItsOrderWhateverTheClocksSay(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const count = 600
		nodes := 0
		a := startAbsence(t, func(c *broker.Config) {
			ahead := time.Duration(nodes%3) * 400 * time.Millisecond
			testhook.Of(c).WallClock = func() time.Time { return time.Now().Add(ahead) }
			nodes++
		})
		a.leadControl(0)
		a.pause(10*time.Second, func() {
			for n := 1; n < count; n++ {
				conn := a.connect(n % 2)
				a.publisher(conn).store("events", "", numbered(n))
				a.Check(conn.Close())
				time.Sleep(time.Millisecond)
			}
		})
		a.wantEvents(1, count)
		a.wantOpen(a.channel2)
	})
}

// Two publishers go on through the pause and after it. Their nodes must not take turns until the notes are overdue.
func TestBusyPublishersOfTwoNodesCloseNobody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const count = 3000
		a := startAbsence(t)
		a.leadControl(0)
		through := []publisher{a.p, a.publisher(a.connect(1))}
		var publishing sync.WaitGroup
		publishing.Go(func() {
			for n := range count {
				through[n%2].begin("events", "", numbered(n))
				time.Sleep(5 * time.Millisecond)
			}
		})
		a.pause(10*time.Second, func() {})
		publishing.Wait()
		for range count {
			a.Check(receive(a.rig, a.events).Ack(false))
		}
		a.wantOpen(a.channel2)
	})
}
