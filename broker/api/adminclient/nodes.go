package adminclient

import (
	"context"
	"net/http"

	"weida/broker/api/status"
	"weida/broker/control"
)

// Node reads one member.
func (c *Client) Node(ctx context.Context, name string) (*status.Member, error) {
	return get[status.Member](ctx, c, Path(control.KindNode, name))
}

// Nodes reads all members.
func (c *Client) Nodes(ctx context.Context) ([]status.Member, error) {
	items, _, err := pages[status.Member](ctx, c, Path(control.KindNode, ""), ListOptions{}.query())
	return items, err
}

// Members returns the nodes' keys and addresses. Any key may ask for them.
func (c *Client) Members(ctx context.Context) (*status.MemberList, error) {
	return get[status.MemberList](ctx, c, "/v1/members")
}

// HTTPS returns the https port of each member.
func (c *Client) HTTPS(ctx context.Context) ([]status.HTTPSNode, error) {
	list, err := get[status.HTTPSList](ctx, c, "/v1/https")
	if err != nil {
		return nil, err
	}
	return list.Nodes, nil
}

// JoinSettings returns the settings that a new node takes over.
func (c *Client) JoinSettings(ctx context.Context) (*status.JoinSettings, error) {
	return get[status.JoinSettings](ctx, c, "/v1/join")
}

// NodeChange is the response to a membership change.
type NodeChange struct {
	Node    *Resource      `json:"node"`
	Changed bool           `json:"changed"`
	Verdict status.Verdict `json:"verdict"` // of a drain or a removal: the can-stop check of the node
}

// nodeSpec is the part of control.NodeSpec that a caller chooses for a new member.
type nodeSpec struct {
	Fingerprint string `json:"fingerprint"`
	Address     string `json:"address"`
}

// AddNode adds a member, which joins when it starts. address may be empty.
func (c *Client) AddNode(ctx context.Context, name, fingerprint, address string, o ChangeOptions) (*NodeChange, error) {
	body, err := NewManifest(control.KindNode, name, nodeSpec{fingerprint, address}).body()
	if err != nil {
		return nil, err
	}
	return c.changeNode(ctx, Request{Method: http.MethodPost, Path: "/v1/nodes", Query: o.query(), Body: body})
}

// ReplaceNode gives a member the key and address of spec. With force, it also replaces a node that is still needed.
func (c *Client) ReplaceNode(ctx context.Context, name string, spec control.NodeSpec, force bool, o ChangeOptions) (
	*NodeChange, error,
) {
	path := Path(control.KindNode, name) + "/replace"
	return c.changeNode(ctx, post(path, set(o.query(), "force", force), status.ReplaceRequest{Spec: &spec}))
}

// ChangeNode applies control.NodeDrain, control.NodeUndrain or control.NodeRemove to a member.
func (c *Client) ChangeNode(ctx context.Context, verb control.Verb, name string, o ChangeOptions) (*NodeChange, error) {
	path := Path(control.KindNode, name) + "/" + string(verb)
	return c.changeNode(ctx, Request{Method: http.MethodPost, Path: path, Query: o.query()})
}

func (c *Client) changeNode(ctx context.Context, r Request) (*NodeChange, error) {
	change, err := call[NodeChange](ctx, c, r)
	if err != nil {
		return nil, err
	}
	if err := change.Node.check(); err != nil {
		return nil, r.undecodable(c.Address(), err)
	}
	change.Node.Changed = change.Changed
	return change, nil
}
