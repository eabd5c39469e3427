//go:build system

package cluster

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

const (
	floodConnections = 100
	floodBudget      = 256 << 20 // the node's memory
	floodQuota       = 1 << 20
	floodBody        = 10_000
	debtMax          = 32 << 20 // as docs/operations/quotas.md has it
)

// A client publishes without confirms and without end, into a full quota.
func TestFloodStaysWithinItsBounds(t *testing.T) {
	tier.Long(t)
	limitMemory := func(_ *testbed.Node, f testbed.NodeFile) { f["memory"] = floodBudget }
	r := newRigOn(t, testbed.Options{Bin: weida, AMQP: true, Configure: limitMemory}, make([]*powercut.Disk, 1))
	x := r.nodes[0]
	channel := func(login *url.Userinfo) *amqp091.Channel {
		conn, err := amqp091.Dial(x.AMQPURL(login))
		r.must(err)
		ch, err := conn.Channel() // it ends with the node
		r.must(err)
		return ch
	}
	other, err := r.AddAMQPClient(r.ctx)
	r.must(err)
	client, flooder, err := testbed.NewAMQPClient("flood")
	r.must(err)
	quota := adminclient.NewManifest(control.KindQuota, "flood", control.QuotaSpec{Match: "flood", Bytes: floodQuota})
	for _, m := range []*adminclient.Manifest{client, quota} {
		r.must(errorOf(x.API.Apply(r.ctx, m, adminclient.ChangeOptions{})))
	}
	r.applyAll(control.QueueSpec{}, "flood", "other")

	for range floodConnections {
		ch := channel(flooder)
		go func() {
			for err := error(nil); err == nil; {
				err = ch.Publish("", "flood", false, false, amqp091.Publishing{Body: make([]byte, floodBody)})
			}
		}()
	}
	r.within(hang, "the status names the client", func() error {
		c, err := r.status()
		if err == nil && !slices.ContainsFunc(c.Notices, isFlood) {
			err = fmt.Errorf("the notices are %v", c.Notices)
		}
		return err
	})
	ch := channel(other)
	r.must(ch.Confirm(false))
	for range 1000 {
		confirm, err := ch.PublishWithDeferredConfirm("", "other", false, false, amqp091.Publishing{})
		if err == nil && !confirm.Wait() {
			err = errors.New("a message of the other team is refused")
		}
		r.must(err)
	}

	q, err := r.queue("flood")
	r.must(err)
	peak := r.usage(x).PeakRSS
	t.Logf("the queue holds %d MiB, and the node has had %d MiB of memory", q.Live.Bytes>>20, peak>>20)
	if q.Live.Bytes > floodQuota+debtMax+floodBody || peak > floodBudget {
		t.Error("that is beyond a bound")
	}
}

func isFlood(n status.Notice) bool {
	return n.Object == "client/flood" && strings.Contains(n.Message, fmt.Sprint(floodConnections, " of its"))
}
