//go:build full

package admin_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// The typed calls agree with a real node on paths, parameters and responses.
func TestCallsAgainstNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminPort)
		const name = "eu/jobs"
		c, ctx := n.Admin(0), t.Context()
		expect := func(what string, err error, ok func() bool) {
			t.Helper()
			if err != nil || !ok() {
				t.Fatalf("%s: wrong result, or %v", what, err)
			}
		}
		made, err := c.ApplyQueue(ctx, name, control.QueueSpec{})
		expect("apply", err, func() bool { return made.Created })
		_, err = c.Create(ctx, adminclient.NewManifest(control.KindQueue, name, struct{}{}), adminclient.ChangeOptions{})
		refused, ok := errors.AsType[*adminclient.Error](err)
		expect("create", nil, func() bool { return ok && refused.Code == wire.AlreadyExists && refused.Now != nil })
		outdated, err := c.OutdatedQueues(ctx)
		expect("outdated queues", err, func() bool { return len(outdated) == 0 })
		empty, err := c.EmptyQueues(ctx, []status.EmptyQueue{{UID: made.Metadata.UID}})
		expect("an open queue is not dormant", err, func() bool { return len(empty) == 0 })
		replicas, err := c.Replicas(ctx, name)
		expect("replicas", err, func() bool { return replicas.Items[0].Answers && replicas.Items[0].Start.Incarnation == 1 })
		used, err := c.Usage(ctx)
		expect("usage", err, func() bool { return used.Nodes[0].Usage.FlushRounds > 0 && used.Nodes[0].Usage.CPU.Cores > 0 })
		for prefix, want := range map[string]int{"eu/": 1, "eu/a": 0, "us": 0} {
			listed, _, err := c.QueuesWithPrefix(ctx, prefix)
			expect("queues with "+prefix, err, func() bool { return len(listed) == want })
		}
		exchange := adminclient.NewManifest(control.KindExchange, "x", struct{}{})
		made, err = c.Create(ctx, exchange, adminclient.ChangeOptions{})
		expect("create an exchange", err, func() bool { return made.Created })
		_ = adminclient.Poll(ctx, func() (bool, error) { // the consumer reports a failure
			q, err := c.Queue(ctx, name)
			return err == nil && q.Status.Phase == control.Ready, err
		})

		consumer := n.Consumer(n.Client(), name, client.ConsumerOptions{Subscription: "s"})
		users, err := c.Users(ctx, name, status.Subscriptions)
		expect("users", err, func() bool { return len(users) == 1 && users[0].Attached && users[0].JSON != nil })
		consumer.Close()

		cluster, err := c.Cluster(ctx)
		expect("cluster", err, func() bool { return len(cluster.Groups) == 2 && cluster.JSON != nil })
		metrics, err := c.Metrics(ctx)
		expect("metrics", err, func() bool { return strings.Contains(metrics, "weida_") })

		watching, stop := context.WithCancel(ctx)
		defer stop()
		err = c.Watch(watching, control.KindQueue, func(e adminclient.Event) (err error) {
			if e.Type == adminclient.Listed {
				_, err = c.Delete(ctx, control.KindQueue, name, adminclient.DeleteOptions{})
			} else if e.Object.Metadata.DeletionTimestamp != 0 {
				stop()
			}
			return err
		}, nil)
		expect("watch", err, func() bool { return watching.Err() != nil })
	})
}
