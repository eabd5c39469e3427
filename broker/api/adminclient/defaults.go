package adminclient

import (
	"context"
	"maps"
	"strings"

	"weida/broker/api/status"
	"weida/broker/control"
)

// Defaults says how a new queue takes its defaults.
type Defaults struct {
	Keep             []string // the paths of fields that take none although they are zero
	FallbackReplicas int      // if neither the spec nor a default has replicas; 0 leaves them to the node
}

// put sends an apply or a create. d may be nil.
func (c *Client) put(ctx context.Context, d *Defaults, exact Request) (*Resource, error) {
	if d == nil {
		return c.resource(ctx, exact)
	}
	request := exact
	request.Query = set(maps.Clone(exact.Query), "defaults", true)
	if len(d.Keep) > 0 {
		request.Query.Set("keep", strings.Join(d.Keep, ","))
	}
	set(request.Query, "fallbackReplicas", d.FallbackReplicas)
	return c.resource(ctx, request)
}

// OutdatedQueues lists the queues whose specs the present defaults would change.
func (c *Client) OutdatedQueues(ctx context.Context) ([]control.OutdatedQueue, error) {
	list, err := get[status.OutdatedQueues](ctx, c, "/v1/outdated-queues")
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// UpdateQueue gives a queue the spec that OutdatedQueues has listed. It is refused with wire.Conflict if its defaults
// now give it another one.
func (c *Client) UpdateQueue(ctx context.Context, q *control.OutdatedQueue, o ChangeOptions) (*Resource, error) {
	m := NewManifest(control.KindQueue, q.Name, q.Updated)
	m.Defaults, o.Expected = new(Defaults), &q.ResourceVersion
	return c.Apply(ctx, m, o)
}
