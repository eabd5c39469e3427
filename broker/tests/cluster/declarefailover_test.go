//go:build full

package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// changesOf returns the preparation and the request for each kind of change.
func changesOf(ch *amqp091.Channel, name string) [][2]func() error {
	nothing := func() error { return nil }
	queue := func(name string, exclusive bool) func() error {
		return func() error {
			q, err := ch.QueueDeclare(name, !exclusive, false, exclusive, false, nil)
			if err == nil && !exclusive {
				_, err = ch.QueueDelete(q.Name, false, false, false)
			}
			return err
		}
	}
	exchange := func() error { return ch.ExchangeDeclare(name, "fanout", true, false, false, false, nil) }
	bindable := func() error { return errors.Join(exchange(), queue(name, true)()) }
	bind := func() error { return ch.QueueBind(name, "", name, false, nil) }
	bound := func() error { return errors.Join(bindable(), bind()) }
	return [][2]func() error{
		{nothing, queue(name, true)},
		{nothing, queue("", true)},
		{nothing, queue("", false)},
		{nothing, exchange},
		{bindable, bind},
		{bound, func() error { return ch.QueueUnbind(name, "", name, nil) }},
		{exchange, func() error { return ch.ExchangeDelete(name, false, false) }},
		{queue(name, true), func() error { _, err := ch.QueueDelete(name, false, false, false); return err }},
	}
}

// The requests begin at different times, so the leader fails before some commits and after others.
func TestChangesOutlastTheControlLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Relay(inprocess.New(t, 3, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
		}))
		c.StartAll()
		c.Until("the version rises", func() bool { return rig.ClusterVersionOf(c.Nodes[1]) == rig.Newest })
		leadControl((&rig.Cluster{Cluster: c.Cluster}), 0)
		const starts, step = 7, 2 * virtual.Latency
		var clients sync.WaitGroup
		begin, kinds := make(chan struct{}), len(changesOf(nil, ""))
		for i := range starts * kinds {
			conn := rig.DialGuest(c.Cluster, 1)
			ch, err := conn.Channel()
			c.Check(err)
			change := changesOf(ch, fmt.Sprint("r", i))[i%kinds]
			c.Check(change[0]())
			clients.Go(func() {
				<-begin
				time.Sleep(time.Duration(i/kinds) * step)
				if err := errors.Join(change[1](), conn.Close()); err != nil {
					t.Errorf("change %d of kind %d: %v", i, i%kinds, err)
				}
			})
		}
		close(begin)
		time.Sleep((starts + 1) * step)
		c.Network.Set(relay.Faults{Cut: relay.Isolate(0, false)})
		clients.Wait()
		c.Until("every queue is deleted", func() bool {
			return !slices.ContainsFunc(c.Nodes[1].Registry().Queues, func(q control.Queue) bool {
				return q.Metadata.DeletionTimestamp == 0
			})
		})
	})
}

// The old leader has appended more entries than its successor ever will.
func TestChangesOfADeposedControlLeaderGoToItsSuccessor(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Relay(inprocess.New(t, 3))
		c.StartAll()
		r := &rig.Cluster{Cluster: c.Cluster}
		r.AwaitNewestVersion()
		leadControl(r, 0)
		c.Network.Set(relay.Faults{Cut: relay.Isolate(0, false)})
		var clients sync.WaitGroup
		for i := range 20 {
			clients.Go(func() {
				res, err := c.Nodes[0].Mutate(c.Ctx, control.Mutation{
					Verb: control.Apply, Kind: control.KindQueue, Name: fmt.Sprint("q", i), Queue: &control.QueueSpec{},
				})
				if err != nil || res.Err != nil {
					t.Errorf("change %d: %v, %v", i, err, res.Err)
				}
			})
		}
		time.Sleep(6 * time.Second)
		c.Network.Set(relay.Faults{})
		clients.Wait()
	})
}

// The others elect before the old leader notices that it is cut off. Of five nodes, one still follows it.
func TestDeposedControlLeaderDoesNotTakeItsRegistryForCurrent(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 5} {
		virtual.Run(t, strconv.Itoa(nodes), func(t *testing.T) {
			c := inprocess.Relay(inprocess.New(t, nodes))
			c.StartAll()
			r := &rig.Cluster{Cluster: c.Cluster}
			r.AwaitNewestVersion()
			r.Until("all nodes vote", func() bool {
				members := rig.PartsOf(c.Nodes[0]).Cluster.Registry.Group().Status().Replication.Committed
				return len(members) == nodes && !slices.ContainsFunc(members, func(m raftstore.Member) bool { return m.Learner })
			})
			leadControl(r, 0)
			r.Until("the group is in use", func() bool {
				res, err := c.Nodes[0].Mutate(c.Ctx, control.Mutation{
					Verb: control.Apply, Kind: control.KindExchange, Name: "before",
					Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout},
				})
				return err == nil && res.Err == nil
			})
			time.Sleep(500 * time.Millisecond) // it is quiescent now
			minority := nodes / 2
			c.Network.Set(relay.Faults{Cut: func(from, to int) bool { return (from < minority) != (to < minority) }})
			r.Until("another node leads", func() bool {
				return slices.ContainsFunc(c.Nodes[minority:], func(n *broker.Node) bool {
					l, _ := rig.PartsOf(n).Cluster.Registry.Leadership()
					return l.Leads
				})
			})
			last := rig.ViewOf(c.Nodes[minority-1])
			if last.CatchUp(c.Ctx) {
				t.Error("a node of the minority says that it has caught up")
			}
			c.Network.Set(relay.Faults{})
			r.Until("it catches up with the new leader", func() bool { return last.CatchUp(c.Ctx) })
		})
	}
}
