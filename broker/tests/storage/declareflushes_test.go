//go:build full

package storage_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/tests/internal/rig"
	"weida/fsync"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// timedFlush is the virtual time of each flush of a timedFS. The time of a request thus counts its flushes in a row.
const timedFlush = 4 * time.Millisecond

type (
	timedFS   struct{ fsync.FS }
	timedFile struct{ fsync.File }
	timedDir  struct{ fsync.Dir }
)

func (f timedFS) Create(name string) (fsync.File, error) {
	file, err := f.FS.Create(name)
	return timedFile{file}, err
}

func (f timedFS) Open(name string, access fsync.Access) (fsync.File, error) {
	file, err := f.FS.Open(name, access)
	return timedFile{file}, err
}

func (f timedFS) OpenDir(name string) (fsync.Dir, error) {
	dir, err := f.FS.OpenDir(name)
	return timedDir{dir}, err
}

func (timedFile) Sync() error { time.Sleep(timedFlush); return nil }

func (timedDir) Sync() error { time.Sleep(timedFlush); return nil }

func (timedDir) SyncFS() error { time.Sleep(timedFlush); return nil }

// flushesOf makes a request on n connections to a node at once, and returns the flushes in a row that all have taken.
func flushesOf(c *inprocess.Cluster, node, n int, request func(ch *amqp091.Channel, name string) error) int {
	var all sync.WaitGroup
	begin := make(chan struct{})
	for i := range n {
		conn := rig.DialGuest(c, node)
		defer conn.Close()
		ch, err := conn.Channel()
		c.Check(err)
		all.Go(func() {
			<-begin
			if err := request(ch, fmt.Sprintf("q%d-%d-%d", node, n, i)); err != nil {
				c.T.Error(err)
			}
		})
	}
	began := time.Now()
	close(begin)
	all.Wait()
	return int(time.Since(began) / timedFlush)
}

func TestDeclaresShareFlushes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
			rig.OnFiles(c, timedFS{fsync.OS()})
		})
		c.Until("the version rises", func() bool { return c.Nodes[0].Registry().ClusterVersion == rig.Newest })
		time.Sleep(5 * time.Second) // the last node links and catches up later than the majority
		follower := slices.IndexFunc(c.Nodes, func(n *broker.Node) bool {
			return rig.ViewOf(n).Local().Groups[0].Role == "follower"
		})
		for _, step := range []struct {
			name         string
			one, hundred int // the most flushes
			request      func(ch *amqp091.Channel, name string) error
		}{
			{"declare", 14, 28, func(ch *amqp091.Channel, name string) error {
				_, err := ch.QueueDeclare(name, true, false, false, false, nil)
				return err
			}},
			{"bind", 6, 8, func(ch *amqp091.Channel, name string) error { // the first also creates the exchange
				return ch.QueueBind(name, "", "amq.fanout", false, nil)
			}},
			{"temporary declare", 6, 16, func(ch *amqp091.Channel, _ string) error {
				_, err := ch.QueueDeclare("", false, true, true, false, nil)
				return err
			}},
		} {
			one, hundred := flushesOf(c, follower, 1, step.request), flushesOf(c, follower, 100, step.request)
			if t.Logf("%s: %d flushes for one, %d for 100", step.name, one, hundred); one > step.one || hundred > step.hundred {
				t.Fail()
			}
		}
	})
}
