//go:build full

package storage_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// countingFS counts what the queues of all nodes ask of the device. Each file is flushed by itself.
type countingFS struct {
	fsync.FS
	flushes, saves *atomic.Int64 // a save replaces a file or moves a directory
}

type (
	countingFile struct {
		fsync.File
		flushed func() error
	}
	countingDir struct {
		fsync.Dir
		flushed func() error
	}
)

func ofAQueue(name string) bool {
	_, group, _ := strings.Cut(name, "/groups/")
	return group != "" && !strings.HasPrefix(group+"/", "1/") // that is the control group
}

func (f countingFS) counter(name string) func() error {
	return func() error {
		if ofAQueue(name) {
			f.flushes.Add(1)
		}
		return nil
	}
}

func (f countingFS) Create(name string) (fsync.File, error) {
	file, err := f.FS.Create(name)
	return &countingFile{file, f.counter(name)}, err
}

func (f countingFS) Open(name string, access fsync.Access) (fsync.File, error) {
	file, err := f.FS.Open(name, access)
	return &countingFile{file, f.counter(name)}, err
}

func (f countingFS) OpenDir(name string) (fsync.Dir, error) {
	dir, err := f.FS.OpenDir(name)
	return &countingDir{dir, f.counter(name)}, err
}

func (f countingFS) Rename(from, to string) error {
	if ofAQueue(to) {
		f.saves.Add(1)
	}
	return f.FS.Rename(from, to)
}

func (f *countingFile) Sync() error { return f.flushed() }

func (d *countingDir) Sync() error { return d.flushed() }

func (*countingDir) FlushMethod() fsync.Method { return fsync.Method{Strategy: fsync.Files} }

// Each budget is for all three nodes. It includes what follows in the minute after the traffic. Lower it when a change
// saves something; `go test -v` prints the costs.
func TestFlushesStayWithinTheirBudget(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		files := countingFS{fsync.OS(), new(atomic.Int64), new(atomic.Int64)}
		c := inprocess.Start(t, 3, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
			rig.OnFiles(c, files)
			inprocess.AdminRole(c)
		})
		c.Until("the version rises", func() bool { return c.Nodes[0].Registry().ClusterVersion == rig.Newest })
		conn := rig.DialGuest(c, 0) // the acks of the queues that this node leads do not wait
		defer conn.Close()
		ch, err := conn.Channel()
		c.Check(err)
		const queues = 60
		for i := range queues {
			c.MakeQueue(fmt.Sprint("q", i), control.QueueSpec{Replicas: 3})
			deliveries, err := ch.Consume(fmt.Sprint("q", i), "", false, false, false, false, nil)
			c.Check(err)
			go func() {
				for d := range deliveries {
					_ = d.Ack(false) // the queue's count shows a failure
				}
			}()
		}
		admin := c.Client(0)
		publish := func(queue string) { c.Check(ch.Publish("", queue, false, false, amqp091.Publishing{})) }
		for _, step := range []struct {
			name           string
			times          int
			every          time.Duration
			flushes, saves float64
			do             func(i int)
		}{
			{"a message to an idle queue", 1, 0, 18, 3, func(int) { publish("q0") }},
			{"a message of a steady load", 3000, 3 * time.Millisecond, 4.8, 0.1, func(i int) {
				publish(fmt.Sprint("q", i%queues))
			}},
			{"the backup of an idle queue", queues, 0, 0, 0, func(i int) {
				name := fmt.Sprint("q", i)
				uid := c.Queue(name).Metadata.UID
				_, err := admin.Inventory(c.Ctx, name, client.InventoryOptions{UID: uid})
				c.Check(err)
				c.Check(admin.Export(c.Ctx, name, client.ExportOptions{UID: uid, End: 1}, nil))
			}},
			{"an exclusive queue with a message", 20, 0, 0.5, 0, func(int) {
				q, err := ch.QueueDeclare("", false, true, true, false, nil)
				c.Check(err)
				publish(q.Name)
				_, err = ch.QueueDelete(q.Name, false, false, false)
				c.Check(err)
			}},
		} {
			time.Sleep(10 * time.Second)
			files.flushes.Store(0)
			files.saves.Store(0)
			for i := range step.times {
				step.do(i)
				time.Sleep(step.every)
			}
			time.Sleep(time.Minute)
			flushes, saves := float64(files.flushes.Load())/float64(step.times), float64(files.saves.Load())/float64(step.times)
			t.Logf("%s: %.2f flushes, %.2f saves", step.name, flushes, saves)
			if flushes > step.flushes || saves > step.saves {
				t.Errorf("%s: the budget is %v flushes and %v saves", step.name, step.flushes, step.saves)
			}
		}
		if live := c.Live("q1"); live.Accepted != 3000/queues {
			t.Errorf("a queue of the steady load has the counts %+v", live)
		}
	})
}

// The node does not miss the files of an exclusive queue after a restart, also while nobody can delete the queue.
func TestExclusiveQueueEndsWithItsProcess(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3)
		c.Until("the version rises", func() bool { return c.Nodes[2].Registry().ClusterVersion == rig.Newest })
		c.MakeQueue("replies", control.QueueSpec{Durability: control.Written, Lifetime: control.Lifetime{
			Exclusive: control.Exclusive{Node: "n3", Incarnation: 1, Connection: 1},
		}})
		time.Sleep(5 * time.Second) // every registry has the queue as ready
		c.StopAll()
		c.Start(2)
		c.Until("the queue is open", func() bool {
			return slices.ContainsFunc(c.Nodes[2].Local().Groups, func(g status.Group) bool {
				return g.Queue == "replies" && g.Live != nil
			})
		})
		_, err := c.Client(2).Producer(c.Ctx, "replies", client.ProducerOptions{Want: wire.Stored(wire.Written)})
		if refused, ok := errors.AsType[*wire.Error](err); !ok || refused.Code != wire.QueueClosing {
			t.Errorf("a producer gets %v", err)
		}
		c.Start(0, 1)
		c.AwaitGone("replies")
	})
}
