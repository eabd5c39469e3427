package broker

import (
	"context"
	"sync"
	"time"

	"weida/broker/control"
	"weida/internal/admin/status"
	"weida/internal/cluster/feature"
	"weida/internal/cluster/placement"
)

// SetPlacement implements httpapi.Operations.
func (v *adminView) SetPlacement(ctx context.Context, c control.SetPlacement) (control.Result, error) {
	v.cluster.AwaitVersion(ctx, feature.Placement) // Check says why the wait has failed
	if err := c.Check(v.cluster.Version()); err != nil {
		return control.Result{Err: err}, nil
	}
	res, err := v.registry.Propose(ctx, control.Command{SetPlacement: &c})
	if err == nil {
		v.cluster.CatchUp(ctx) // so that the caller reads its own write
	}
	return res, err
}

const (
	// usageLifetime is how long the nodes' usage serves for planning moves.
	usageLifetime = 3 * time.Second
	// usageTimeout limits the wait for the other nodes.
	usageTimeout = 5 * time.Second
)

// usageCache holds the nodes' usage for the control leader.
type usageCache struct {
	mu sync.Mutex
	// guarded by mu
	usage  *placement.Usage
	at     time.Time
	asking bool
}

// usage implements control.Options.Usage.
func (n *Node) usage() *placement.Usage {
	c := &n.usages
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) < usageLifetime {
		return c.usage
	}
	if !c.asking {
		c.asking = true
		n.cluster.Go(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, usageTimeout)
			defer cancel()
			facts := n.view.GroupFacts(ctx, allGroups)
			u := (&status.Cluster{Registry: n.view.Registry(), Facts: facts}).Usage()
			c.mu.Lock()
			defer c.mu.Unlock()
			c.usage, c.at, c.asking = u, time.Now(), false
		})
	}
	return nil
}
