package broker

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/engine"
	"weida/broker/internal/amqp"
	"weida/broker/internal/slownode"
	"weida/broker/wire"
	"weida/internal/admin/status"
	"weida/raftstore"
)

// This file holds the admin requests that involve other nodes: sending them, serving them, and gathering facts.

// nodeReplyMax bounds the uncompressed reply of another node, in bytes.
const nodeReplyMax = 64 << 20

// nodeRequest is what one node's admin API asks of another's, as JSON.
type nodeRequest struct {
	Op    string `json:"op"`              // see serveNode
	Group uint64 `json:"group,omitempty"` // of transfer; of groups, the only one wanted, which an older node ignores
	To    uint64 `json:"to,omitempty"`    // of transfer and link

	Owner control.Exclusive `json:"owner,omitzero"` // of owner

	Version uint64 `json:"version,omitempty"` // of applied, which needs control.MaintenanceVersion

	Users   *usersRequest          `json:"users,omitempty"`   // needs control.DeliveryVersion
	Redrive *engine.RedriveRequest `json:"redrive,omitempty"` // with Group; from control.DeliveryVersion on
	AMQP    status.AMQPQuery       `json:"amqp,omitzero"`     // needs control.MaintenanceVersion
	Slow    slowRequest            `json:"slow,omitzero"`     // needs feature.SlowNodes
}

// nodeReply answers a nodeRequest, as JSON compressed with gzip: the facts of many groups are much alike.
type nodeReply struct {
	Facts *admin.Facts `json:"facts,omitempty"`
	Code  uint64       `json:"code,omitempty"` // of the error, if there is one
	Text  string       `json:"text,omitempty"`
	Users usersReply   `json:"users,omitzero"`

	Redrive *engine.RedriveResult `json:"redrive,omitempty"`
	HTTPS   status.HTTPSNode      `json:"https,omitzero"`
	AMQP    status.AMQPAnswer     `json:"amqp,omitzero"`

	Owner    amqp.OwnerState `json:"owner,omitempty"`
	LinkLost bool            `json:"linkLost,omitempty"`
	Slow     slownode.Report `json:"slow,omitzero"`
	Clock    int64           `json:"clock,omitempty"` // in microseconds since 1970
}

// serveNode answers another node's request.
func (v *adminView) serveNode(ctx context.Context, request []byte) ([]byte, error) {
	var req nodeRequest
	if err := json.Unmarshal(request, &req); err != nil {
		return nil, fmt.Errorf("decode the admin request: %w", err)
	}
	var reply nodeReply
	switch req.Op {
	case "amqp":
		reply.AMQP = v.amqp.Load().Describe(req.AMQP)
	case "applied":
		if err := v.serveApplied(ctx, req.Version); err != nil {
			return nil, err
		}
	case "clock": // needs feature.ClockReadings
		reply.Clock = v.cluster.Clocks.Own().UnixMicro()
	case "closeAMQP": // needs control.MaintenanceVersion
		v.closeAMQP()
	case "groups":
		facts := v.facts(req.Group)
		reply.Facts = &facts
	case "https":
		reply.HTTPS = v.https.describe(v.address())
	case "link":
		reply.LinkLost = v.hasLostLink(req.To)
	case "owner":
		reply.Owner = v.amqp.Load().OwnerState(req.Owner)
	case "redrive":
		if req.Redrive == nil {
			return nil, errors.New("a redrive without its request")
		}
		reply.Redrive = new(v.redriveHere(ctx, req.Group, *req.Redrive))
	case "slow":
		reply.Slow = v.slow.Receive(req.Slow.From, req.Slow.Report)
	case "transfer":
		if err := v.Transfer(ctx, req.Group, req.To, true); err != nil {
			reply.Code, reply.Text = uint64(admin.CodeOf(err)), err.Error()
		}
	case "users":
		if req.Users == nil {
			return nil, errors.New("the admin request about users is empty")
		}
		var err *wire.Error
		if reply.Users, err = v.serveUsers(ctx, *req.Users); err != nil {
			reply.Code, reply.Text = uint64(err.Code), err.Detail
		}
	default:
		return nil, fmt.Errorf("unknown admin request %q", req.Op)
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if err := errors.Join(json.NewEncoder(z).Encode(reply), z.Close()); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// ask sends a request to another node. That node's refusal is a *wire.Error.
func (v *adminView) ask(ctx context.Context, to uint64, req nodeRequest) (reply nodeReply, err error) {
	if v.askNode == nil {
		return reply, errors.New("this node has no links to other nodes")
	}
	b, err := json.Marshal(req)
	if err != nil {
		return reply, err
	}
	if b, err = v.askNode(ctx, raftstore.NodeID(to), b); err != nil {
		return reply, err
	}
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return reply, err
	}
	if err := json.NewDecoder(io.LimitReader(z, nodeReplyMax)).Decode(&reply); err != nil {
		return reply, err
	}
	if reply.Code != 0 {
		return reply, &wire.Error{Code: wire.Code(reply.Code), Detail: reply.Text}
	}
	return reply, nil
}

func (v *adminView) Others(ctx context.Context) []admin.Facts { return v.otherFacts(ctx, allGroups) }

// GroupFacts implements httpapi.Operations.
func (v *adminView) GroupFacts(ctx context.Context, group uint64) []admin.Facts {
	return append([]admin.Facts{v.facts(group)}, v.otherFacts(ctx, group)...)
}

// otherFacts asks the other nodes for their facts about one group, or about allGroups.
func (v *adminView) otherFacts(ctx context.Context, group uint64) []admin.Facts {
	me := v.number()
	others := slices.Clone(v.registry.Copy().Nodes)
	others = slices.DeleteFunc(others, func(n control.Node) bool { return n.Number() == me })
	list := make([]admin.Facts, len(others))
	var all sync.WaitGroup
	for i, node := range others {
		all.Go(func() {
			f := &list[i]
			reply, err := v.ask(ctx, node.Number(), nodeRequest{Op: "groups", Group: group})
			if peers := v.cluster.Peers; err != nil && peers != nil {
				err = cmp.Or(peers.Links().Outdated(raftstore.NodeID(node.Number())), err)
			}
			switch {
			case err != nil:
				f.Why = err.Error()
			case reply.Facts == nil:
				f.Why = "its reply was empty"
			default:
				*f = *reply.Facts
			}
			f.Node, f.Name = node.Number(), node.Metadata.Name
		})
	}
	all.Wait()
	return list
}
