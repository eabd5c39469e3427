package adminclient

import (
	"context"
	"net/http"
	"net/url"

	"weida/broker/api/status"
	"weida/broker/control"
)

type (
	// Quorum is the leaders and voters of groups.
	Quorum struct {
		status.QuorumResponse
		Raw
	}
	// Transfer is the response to a transfer of leadership.
	Transfer struct {
		status.TransferResponse
		Raw
	}
	// Acknowledged is the response to an acknowledgement of data-loss events.
	Acknowledged struct {
		Raw
		Events    []status.LossEvent `json:"events"`    // that this request acknowledged
		Remaining uint64             `json:"remaining"` // later events, which are not acknowledged
	}
)

// DescribeQuorum describes groups as their leaders see them. A group is status.ControlName, a status.QueueGroup or a
// status.PoolGroup.
func (c *Client) DescribeQuorum(ctx context.Context, groups ...string) (*Quorum, error) {
	r := post("/v1/quorum/describe", url.Values{"relay": {"1"}}, status.QuorumRequest{Groups: groups})
	r.ReadOnly = true
	return call[Quorum](ctx, c, r)
}

// TransferLeader begins to transfer a group's leadership to the node with the name to.
func (c *Client) TransferLeader(ctx context.Context, group, to string, dry bool) (*Transfer, error) {
	body := status.TransferRequest{Group: group, To: to}
	return call[Transfer](ctx, c, post("/v1/quorum/transfer-leader", dryQuery(dry), body))
}

// Recover continues a queue that has lost its majority. A dry run returns the plan that the real request must name.
func (c *Client) Recover(ctx context.Context, r status.RecoverRequest, dry bool) (*status.RecoverResponse, error) {
	return call[status.RecoverResponse](ctx, c, post("/v1/quorum/recover", dryQuery(dry), r))
}

// AcknowledgeLoss acknowledges a queue's data-loss events up to a term, or all of them if term is 0.
func (c *Client) AcknowledgeLoss(ctx context.Context, queue string, term uint64, dry bool) (*Acknowledged, error) {
	path := Path(control.KindQueue, queue) + "/acknowledge-loss"
	return call[Acknowledged](ctx, c, Request{
		Method: http.MethodPost, Path: path, Query: set(dryQuery(dry), "term", term),
	})
}
