package admin

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/rabbit/amqp"
	"weida/broker/session"
	"weida/broker/wire"
)

// reasonMax limits the reason for closing a connection, so that it fits into AMQP's reply text.
const reasonMax = 190

func (s *queueRoutes) closeConnectionRoute() httpapi.Route {
	return httpapi.JSON(s.closeConnection, httpapi.Route{
		Method: "POST", Path: "/v1/amqp/connections/close",
		Summary: "close an AMQP connection; its messages return at once, and use no attempt",
		Params:  []httpapi.Param{paramDryRun, paramYes}, Body: status.CloseConnectionRequest{},
	})
}

func (s *queueRoutes) closeConnection(c *httpapi.Call) (a status.CloseResponse, err error) {
	c.Note("verb", "close")
	c.Note("kind", "connection")
	r, dry, err := readLever[status.CloseConnectionRequest](c)
	if err != nil {
		return a, err
	}
	if c.Note("name", r.Name); r.Name == "" || len(r.Reason) > reasonMax {
		return a, httpapi.Bad("name must not be empty, and reason has at most %d bytes", reasonMax)
	}
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	connection, err := s.findConnection(c, r.Name)
	if err != nil {
		return a, err
	}
	if r.From != "" && r.From != connection.From {
		return a, httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource,
			"the connection from %s has ended, and another one has its name", status.Clip(r.From))
	}
	return s.closeWithConsent(c, dry, control.DeliveryPolicy{}, func(dry bool) (status.CloseResponse, error) {
		ctx, cancel := s.changes.withTimeout(c)
		defer cancel()
		a, err := s.ops.closeConnection(ctx, connection, r.Reason, dry)
		if err != nil {
			return a, refusedByLeader(err)
		}
		return a, nil
	})
}

// findConnection returns the only connection with a name.
func (s *queueRoutes) findConnection(c *httpapi.Call, name string) (status.AMQPConnection, error) {
	var found []status.AMQPConnection
	var missing *status.AMQPNode
	q := status.AMQPQuery{Named: name, Limit: status.AMQPPageMax, SeesAll: true}
	for _, a := range s.ops.askAMQP(c.Context(), q) {
		for _, x := range a.Connections {
			if x.Ref() == name {
				return x, nil
			} else if x.IsNamed(name) {
				found = append(found, x)
			}
		}
		if a.Why != "" {
			missing = &a.AMQPNode
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) == 0 && missing != nil:
		return status.AMQPConnection{}, httpapi.Refuse(http.StatusServiceUnavailable, wire.NotCommitted,
			"no node that answers has the connection %q, and node %s does not answer", status.Clip(name), missing.Node)
	case len(found) == 0:
		return status.AMQPConnection{}, httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource,
			"there is no connection %q; `weida get connections` lists them, and NODE/ID names one", status.Clip(name))
	}
	var refs []string
	for _, x := range found[:min(len(found), status.CandidatesMax)] {
		refs = append(refs, fmt.Sprintf("%s from %s", x.Ref(), x.From))
	}
	return status.AMQPConnection{}, httpapi.Bad("%d connections are named %q; give one as NODE/ID, such as %s",
		len(found), status.Clip(name), strings.Join(refs, ", "))
}

// closeConnectionRequest asks a node to close one of its AMQP connections.
type closeConnectionRequest struct {
	ID     uint64 `json:"id"`
	From   string `json:"from"` // as the node has listed it; an id alone may be of a later start
	Reason string `json:"reason,omitempty"`
	DryRun bool   `json:"dryRun,omitempty"`
}

var closeConnection = nodecall.Declare(&calls, "closeConnection",
	func(o *Operations, _ context.Context, r closeConnectionRequest) (amqp.ConnectionUse, error) {
		use, found := o.Ports.AMQP.Load().CloseConnection(r.ID, r.From, r.Reason, r.DryRun)
		if !found {
			return use, &wire.Error{Code: wire.NoSuchResource, Detail: "The connection has ended"}
		}
		return use, nil
	})

// closeConnection ends an AMQP connection, and returns its messages without using an attempt.
func (o *Operations) closeConnection(ctx context.Context, c status.AMQPConnection, reason string, dry bool) (
	a status.CloseResponse, _ error,
) {
	var node control.Node
	o.registry.Read(func(s *control.State) { node, _ = s.Node(c.Node) })
	r := closeConnectionRequest{ID: c.ID, From: c.From, Reason: reason, DryRun: true}
	use, err := closeConnection.On(ctx, o.members, node.Number(), r)
	if err != nil {
		return a, err
	}
	a = status.CloseResponse{
		Name: c.Ref(), Description: status.DescribeClient(c.Client, c.From, c.Name, ""), DryRun: dry,
		TemporaryQueues: o.temporaryQueues(ctx, &use), // first, while the consumers count
	}
	if a.Returned = use.Unacked; dry {
		a.UnreachedQueues = o.unreachedQueues(ctx, use.Bounded)
		return a, nil
	}
	r.DryRun = false
	use, err = closeConnection.On(ctx, o.members, node.Number(), r)
	a.Returned = use.Unacked
	a.UnreachedQueues = slices.Sorted(maps.Values(use.Bounded))
	return a, err
}

// unreachedQueues takes the names of queues by uid, and returns the sorted names of those whose leader does not answer.
func (o *Operations) unreachedQueues(ctx context.Context, queues map[uint64]string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, session.LeaderTimeout)
	defer cancel()
	var calls sync.WaitGroup
	var mu sync.Mutex // guards names
	for uid, name := range queues {
		calls.Go(func() {
			if _, err := confirmLeader.onLeader(ctx, o, uid, nodecall.None{}); err != nil {
				mu.Lock()
				defer mu.Unlock()
				names = append(names, name)
			}
		})
	}
	calls.Wait()
	slices.Sort(names)
	return names
}

var confirmLeader = declareOnLeader(leaderCall[nodecall.None, nodecall.None]{
	name: "confirmLeader",
	serve: func(l ledQueue, ctx context.Context, _ nodecall.None) (nodecall.None, *wire.Error) {
		return nodecall.None{}, l.ConfirmLeadership(ctx)
	},
})

// temporaryQueues returns the sorted names of the queues that end with a connection.
func (o *Operations) temporaryQueues(ctx context.Context, use *amqp.ConnectionUse) []string {
	names := append([]string{}, use.Exclusive...)
	for name, consumers := range use.Consumers {
		if k, _ := o.registry.Queue(name); k.Spec.Lifetime.AutoDelete && !k.Spec.IsExclusive() {
			if ends, err := askEndsWithout.onLeader(ctx, o, k.Metadata.UID, consumers); ends || err != nil {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}

var askEndsWithout = declareOnLeader(leaderCall[uint64, bool]{
	name: "endsWithout",
	serve: func(l ledQueue, _ context.Context, leaving uint64) (bool, *wire.Error) {
		return endsWithout(l.Queue, leaving), nil
	},
})
