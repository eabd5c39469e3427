package admin_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// Each change goes to another node, so some are forwarded to the control leader.
func TestExchangesInACluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, ctx := inprocess.Start(t, 3, inprocess.AdminPort), t.Context()
		const name = "eu/orders"
		expect := func(what string, err error, ok func() bool) {
			t.Helper()
			if err != nil || !ok() {
				t.Fatalf("%s: wrong result, or %v", what, err)
			}
		}
		reaches := func(key string, want ...string) {
			t.Helper()
			for node := range 3 {
				n.Until(fmt.Sprintf("node %d routes %s to %v", node, key, want), func() bool {
					r, err := n.Admin(node).Route(ctx, name, key)
					return err == nil && slices.Equal(r.Queues, want) && r.Routable == (len(want) > 0)
				})
			}
		}
		n.MakeQueue("q", control.QueueSpec{})
		made, err := n.Admin(0).ApplyExchange(ctx, name, control.ExchangeTopic)
		expect("apply", err, func() bool { return made.Created && made.Fulfils(made) })
		n.MakeExchange("all", control.ExchangeFanout, control.Binding{Exchange: name})

		list := make([]control.Binding, status.BindingsPageMax+1)
		for i := range list {
			list[i] = control.Binding{Queue: "q", Key: fmt.Sprint(i, ".*")}
		}
		done, err := n.Admin(1).Bind(ctx, name, list[:1], adminclient.BindOptions{DryRun: true})
		expect("dry run", err, func() bool { return done.Count == 1 && done.DryRun })
		done, err = n.Admin(1).Bind(ctx, name, list, adminclient.BindOptions{})
		expect("bind", err, func() bool { return done.Count == len(list) })
		reaches("7.paid", "q")
		done, err = n.Admin(2).Unbind(ctx, name, list[7:8], false)
		expect("unbind", err, func() bool { return done.Count == 1 })
		reaches("7.paid")
		_, err = n.Admin(2).Bind(ctx, name, []control.Binding{{Queue: "absent"}}, adminclient.BindOptions{})
		expect("bind to nothing", nil, func() bool { return adminclient.HasCode(err, wire.NoSuchResource) })

		c := n.Admin(0)
		restored := []control.Binding{{Queue: "q", Key: "", CreatedBy: []string{"gone"}}}
		_, err = c.Bind(ctx, name, restored, adminclient.BindOptions{Restore: true})
		n.Check(err)
		from, err := c.Bindings(ctx, name, adminclient.ListOptions{Current: true})
		expect("bindings", err, func() bool {
			return len(from) == len(list) && !from[0].Routes && slices.Equal(from[0].CreatedBy, []string{"gone"})
		})
		to, err := c.BindingsTo(ctx, control.KindExchange, name)
		expect("incoming", err, func() bool { return len(to) == 1 && to[0].Source == "all" })

		// The binding routes while a client of its creator's name has the permissions, also after a restart.
		gone := control.ClientSpec{Fingerprint: n.Identity("gone").Fingerprint().String(), Admin: []string{"q"}}
		for _, consume := range [][]string{{"eu/*"}, nil, {name}} {
			gone.Exchanges.Consume = consume
			n.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "gone", Client: &gone})
			reaches("", slices.Repeat([]string{"q"}, len(consume))...)
		}
		n.Restart(2)
		reaches("", "q")

		watching, stop := context.WithCancel(ctx)
		defer stop()
		err = c.Watch(watching, control.KindExchange, func(e adminclient.Event) (err error) {
			if e.Type == adminclient.Listed && e.Object.Metadata.Name == name {
				_, err = c.Delete(adminclient.WithConsent(ctx), control.KindExchange, name, adminclient.DeleteOptions{})
			} else if e.Type == status.Modified && adminclient.As[status.Exchange](e.Object).Status.Bindings == 0 {
				stop() // the exchange all has lost its binding
			}
			return err
		}, nil)
		expect("watch", err, func() bool { return watching.Err() != nil })
		to, err = c.BindingsTo(ctx, control.KindQueue, "q")
		expect("after the deletion", err, func() bool { return len(to) == 0 })
	})
}
