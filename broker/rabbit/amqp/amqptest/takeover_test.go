//go:build full

package amqptest

import (
	"slices"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// The node that takes the request was cut off while the client made a binding.
func TestTakeOverThroughANodeThatIsBehind(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		r.MakeQueue("jobs", onNode("n1"))
		r.MakeExchange("work", control.ExchangeFanout)
		ch := r.channel(r.connectTo(r.addClient(0, "old", application())))
		network.Network.Set(relay.Faults{Cut: relay.Isolate(2, true)})
		r.Until("the other nodes have a control leader", func() bool {
			_, err := r.Admin(0).ApplyExchange(r.Ctx, "other", control.ExchangeFanout)
			return err == nil
		})
		r.Check(ch.QueueBind("jobs", "", "work", false, nil))

		defer time.AfterFunc(200*time.Millisecond, func() { network.Network.Set(relay.Faults{}) }).Stop()
		takeOver := adminclient.DeleteOptions{ChangeOptions: adminclient.ChangeOptions{TakeOver: true}}
		r.Check(testbed.Retry(r.Ctx, func() error {
			if _, err := r.Admin(2).Delete(r.Ctx, control.KindClient, "old", takeOver); !testbed.NotFound(err) {
				return err
			}
			return nil
		}))
		r.Until("n1 has the revocation", func() bool {
			_, err := r.Admin(0).Get(r.Ctx, control.KindClient, "old")
			return testbed.NotFound(err)
		})
		list, err := r.Admin(0).Bindings(r.Ctx, "work", adminclient.ListOptions{})
		if r.Check(err); !slices.ContainsFunc(list, func(b status.BindingStatus) bool { return b.Routes }) {
			t.Errorf("the bindings are %+v", list)
		}
	})
}
