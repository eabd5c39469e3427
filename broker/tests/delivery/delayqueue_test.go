//go:build full

package delivery_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// delayArguments are those of a queue that passes its messages to the queue "tasks" after a delay.
func delayArguments(ttl, expires int) amqp091.Table {
	return amqp091.Table{
		"x-message-ttl": ttl, "x-expires": expires, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "tasks",
	}
}

// sendDelayed delays a task as the task queue machinery does. It calls declared between the declare and the bind.
func sendDelayed(conn *amqp091.Connection, queue string, arguments amqp091.Table, declared func()) error {
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	if _, err := ch.QueueDeclare(queue, false, false, false, false, arguments); err != nil {
		return err
	}
	declared()
	if err := ch.QueueBind(queue, queue, "amq.direct", false, nil); err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirm, err := ch.PublishWithDeferredConfirm("amq.direct", queue, false, false, amqp091.Publishing{})
	if err == nil && !confirm.Wait() {
		err = fmt.Errorf("the task for %s is not confirmed", queue)
	}
	return err
}

// The flushes of the control log stall for longer than x-expires, so the binds are slow.
func TestSlowClusterDoesNotUseUpTheExpiry(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		var disks []*faultfs.FS
		r := inprocess.Start(t, 3, rig.Declaring, func(c *broker.Config) {
			disks = append(disks, faultfs.New(fsync.OS()))
			rig.OnFiles(c, disks[len(disks)-1])
		})
		r.MakeQueue("tasks", control.QueueSpec{Replicas: 3})
		r.MakeExchange("amq.direct", control.ExchangeDirect)
		const tasks = 9
		var declared, sent sync.WaitGroup
		stalled := make(chan struct{})
		declared.Add(tasks)
		for i := range tasks {
			conn, ttl := rig.DialGuest(r, i%3), []int{500, 5, 50}[i/3]
			sent.Go(func() {
				err := sendDelayed(conn, fmt.Sprint("delay-", i), delayArguments(ttl, 2*ttl), func() {
					declared.Done()
					<-stalled
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		declared.Wait()
		for _, disk := range disks {
			time.AfterFunc(1500*time.Millisecond, disk.Gate(faultfs.Match{Op: faultfs.OpSync, Path: "*.seg"}).Open)
		}
		close(stalled)
		sent.Wait()
		for i := range tasks {
			r.AwaitGone(fmt.Sprint("delay-", i))
		}
		live := r.Live("tasks") // the slow disks make its leadership move
		r.Until("tasks has a leader", func() bool { live = r.Live("tasks"); return live.Leader != "" })
		if n := live.Ready; n != tasks {
			t.Errorf("%d of %d tasks have arrived", n, tasks)
		}
	})
}

func TestExpiryWaitsForTheLastDeadLetters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := inprocess.Start(t, 3, rig.Declaring)
		r.MakeQueue("tasks", control.QueueSpec{Replicas: 3})
		conn, late := rig.DialGuest(r, 0), func() { time.Sleep(1500 * time.Millisecond) }
		for range 2 { // the second declare renews the queue
			r.Check(sendDelayed(conn, "delay", delayArguments(1000, 2000), late))
		}
		r.Check(sendDelayed(conn, "paused", delayArguments(500, 1000), func() { time.Sleep(5 * time.Second) }))
		r.AwaitGone("paused")
		r.Check(sendDelayed(conn, "distant", delayArguments(60_000, 2000), func() {}))
		r.AwaitGone("delay")
		r.AwaitGone("distant")
		if n := r.Live("tasks").Ready; n != 3 {
			t.Errorf("%d tasks have arrived", n)
		}

		r.Check(sendDelayed(conn, "busy", delayArguments(1000, 2000), func() {}))
		other, err := rig.DialGuest(r, 1).Channel()
		r.Check(err)
		returns := other.NotifyReturn(make(chan amqp091.Return, 50))
		for i := 0; len(returns) == 0; i++ {
			if i == 50 {
				t.Fatal("the publishes keep the queue")
			}
			r.Check(other.Publish("", "busy", true, false, amqp091.Publishing{}))
			time.Sleep(200 * time.Millisecond)
		}
	})
}

func TestDelayedTaskSurvivesItsLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := inprocess.Start(t, 3, rig.Declaring)
		r.MakeQueue("tasks", control.QueueSpec{Replicas: 3})
		r.Check(sendDelayed(rig.DialGuest(r, 0), "delay", delayArguments(500, 1000), func() {}))
		r.StopAll()
		time.Sleep(5 * time.Second)
		r.StartAll()
		r.AwaitGone("delay")
		r.Until("the task has arrived", func() bool { return r.Live("tasks").Ready == 1 })
	})
}
