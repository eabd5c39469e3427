package backup

import (
	"testing"

	"weida/broker/control"
	"weida/internal/testbed/virtual"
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
