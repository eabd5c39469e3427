package operations

import (
	"context"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/placement"
)

// SetPlacement implements admin.Node.
func (o *Node) SetPlacement(ctx context.Context, c control.SetPlacement) (control.Result, error) {
	if err := c.Check(o.cluster.Version()); err != nil {
		return control.Result{Err: err}, nil
	}
	res, err := o.registry.Propose(ctx, control.Command{SetPlacement: &c})
	if err == nil {
		o.cluster.CatchUp(ctx) // so that the caller reads its own write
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

// Usage implements control.Options.Usage.
func (o *Node) Usage() *placement.Usage {
	c := &o.usages
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) < usageLifetime {
		return c.usage
	}
	if !c.asking {
		c.asking = true
		o.cluster.Go(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, usageTimeout)
			defer cancel()
			facts := append([]status.Facts{o.Local()}, o.Others(ctx)...)
			u := (&status.Cluster{Registry: o.Registry(), Facts: facts}).Usage()
			c.mu.Lock()
			defer c.mu.Unlock()
			c.usage, c.at, c.asking = u, time.Now(), false
		})
	}
	return nil
}
