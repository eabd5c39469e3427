//go:build full

package backup

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/cmd/weida/internal/archive"
	"weida/fuzz/testbed/virtual"
)

// A binding raises the version of its exchange, so versions show the order of the bindings.
func TestRestoreBindsATargetFirst(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		c.MakeExchange("a", control.ExchangeFanout)
		c.MakeExchange("b", control.ExchangeFanout, control.Binding{Queue: "demo"})
		c.Bind("a", control.Binding{Exchange: "b"})
		contents := c.backUpAll()
		c.Unbind("a", control.Binding{Exchange: "b"})
		c.Unbind("b", control.Binding{Queue: "demo"})
		c.restoreAll(contents)
		source, err := c.api.Get(c.Ctx, control.KindExchange, "a")
		succeed(t, err)
		target, err := c.api.Get(c.Ctx, control.KindExchange, "b")
		succeed(t, err)
		if source.Metadata.ResourceVersion <= target.Metadata.ResourceVersion {
			t.Errorf("the source has %+v, and its target %+v", source.Metadata, target.Metadata)
		}
	})
}

func policyResource(name, value string) archive.Resource {
	spec := control.DefinitionSpec{Type: "policy", VirtualHost: "/", Name: name, Value: value}
	m := adminclient.NewManifest(control.KindDefinition, name, spec)
	return archive.Resource{Kind: string(m.Kind), Name: name, Spec: m.Spec}
}

func fanoutResource(name string, bindings ...archive.Binding) archive.Resource {
	spec := []byte(`{"type":"fanout"}`)
	return archive.Resource{Kind: string(control.KindExchange), Name: name, Spec: spec, Bindings: bindings}
}

func TestRestoreReroutesAnExchangeAfterItsTargetIsBound(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		c.MakeExchange("front", control.ExchangeFanout)
		c.MakeExchange("live", control.ExchangeFanout)
		contents := c.backUpAll()
		contents.Resources = []archive.Resource{
			policyResource("p", `{"pattern":"^live","definition":{"alternate-exchange":"spare"}}`),
			fanoutResource("front", archive.Binding{Exchange: "live"}),
			fanoutResource("spare", archive.Binding{Queue: "demo"}),
		}
		c.restoreAll(contents)
		version := func(kind control.Kind, name string) uint64 {
			it, err := c.api.Get(c.Ctx, kind, name)
			succeed(t, err)
			return it.Metadata.ResourceVersion
		}
		spare, front := version(control.KindExchange, "spare"), version(control.KindExchange, "front")
		if policy := version(control.KindDefinition, "p"); spare >= policy || policy >= front {
			t.Errorf("the target has the version %d, the policy %d, and the source %d", spare, policy, front)
		}
	})
}

// A full queue keeps its dead letters while their exchange is absent, and drops them while that has no bindings.
func TestRestoreDropsNoDeadLetterOfALiveQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 1)
		contents := c.backUpAll()
		c.MakeQueue("full", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 1, DeadLetterExchange: "dlx"}})
		contents.Resources = []archive.Resource{fanoutResource("dlx", archive.Binding{Queue: "demo"})}
		for i := range 300 {
			contents.Resources = append(contents.Resources, fanoutResource(fmt.Sprint("other", i)))
		}
		var restored atomic.Bool
		var publisher sync.WaitGroup
		var confirmed uint64
		publisher.Go(func() {
			for !restored.Load() {
				if _, err := c.client.Publish(c.Ctx, "full", nil); err == nil {
					confirmed++
				}
			}
		})
		time.Sleep(time.Second / 10)
		c.restoreAll(contents)
		restored.Store(true)
		publisher.Wait()
		time.Sleep(30 * time.Second)
		if got := c.Live("demo").Ready + c.Live("full").Ready; got != confirmed || got < 2 {
			t.Errorf("the queues have %d of %d messages", got, confirmed)
		}
	})
}
