//go:build full

package amqptest

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

func TestQueuesOfADeadNodeLeaveTheirPlacesInAQuota(t *testing.T) {
	t.Parallel()
	for name, spec := range map[string]control.QuotaSpec{
		"queues": {Match: "shop/*", Queues: 10}, "bindings": {Match: "shop/*", Bindings: 10},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r, network := startRelayed(t)
			r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "shop", Quota: &spec})
			subscribe := func(node int) error {
				ch := r.channel(r.connectTo(r.url(node) + "shop"))
				q, err := ch.QueueDeclare("", false, false, true, false, nil)
				if err != nil {
					return err
				}
				return ch.QueueBind(q.Name, "", "amq.fanout", false, nil)
			}
			for range 7 {
				r.Check(subscribe(2))
			}
			r.Check(network.Network.Kill(2))
			began := time.Now()
			for i := range 10 {
				r.Check(subscribe(i % 2))
			}
			if took := time.Since(began); took > 10*time.Second {
				t.Errorf("the subscribers have waited for %v", took)
			}
			r.wantException(subscribe(0), amqp091.ResourceError, "no room for more "+name)
		})
	}
}

func TestDeclareAtAFullQuotaSparesThePausedNode(t *testing.T) {
	t.Parallel()
	for _, leader := range []int{0, 2} {
		virtual.Test(t, func(t *testing.T) {
			a := startAbsence(t)
			spec := control.QuotaSpec{Match: "*", Queues: 2, Bindings: 1}
			a.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "all", Quota: &spec})
			a.leadControl(leader)
			a.pause(10*time.Second, func() {
				a.Check(claim(a.p.Channel, "new"))
				a.Check(a.p.QueueBind("new", "", "events", false, nil))
				a.publish(1, 3)
			})
			a.wantOpen(a.channel2)
			a.wantEvents(1, 3)
			a.wantException(claim(a.p.Channel, "further"), amqp091.ResourceError, "3 of 2 are in use")
		})
	}
}
