package admin

import (
	"testing"

	"weida/broker/api/status"
	"weida/broker/nodecall"
	"weida/broker/nodecall/nodecalltest"
	"weida/broker/queue/mover"
)

// The JSON of the releases up to cluster version 8.
type (
	releasedRequest struct {
		Op      string                `json:"op"`
		Group   uint64                `json:"group,omitempty"`
		To      uint64                `json:"to,omitempty"`
		Users   *releasedUsers        `json:"users,omitempty"`
		Redrive *mover.RedriveRequest `json:"redrive,omitempty"`
		AMQP    status.AMQPQuery      `json:"amqp,omitzero"`
	}
	releasedUsers struct {
		UID     uint64                     `json:"uid"`
		Kind    status.UserKind            `json:"kind"`
		Page    *status.UsersPage          `json:"page,omitempty"`
		End     *status.EndRequest         `json:"end,omitempty"`
		Loss    *lossRequest               `json:"loss,omitempty"`
		Hold    *holdRequest               `json:"hold,omitempty"`
		Backlog *status.BacklogQuery       `json:"backlog,omitempty"`
		Groups  *status.MessageGroupsQuery `json:"groups,omitempty"`
	}
	releasedReply struct {
		Facts   *status.Facts        `json:"facts,omitempty"`
		Users   releasedUsersReply   `json:"users,omitzero"`
		Redrive *mover.RedriveResult `json:"redrive,omitempty"`
		HTTPS   status.HTTPSNode     `json:"https,omitzero"`
		AMQP    status.AMQPAnswer    `json:"amqp,omitzero"`
	}
	releasedUsersReply struct {
		Subscriptions status.SubscriptionList `json:"subscriptions,omitzero"`
		Producers     status.ProducerList     `json:"producers,omitzero"`
		Lows          map[string]uint64       `json:"lows,omitempty"`
		Ended         []string                `json:"ended,omitempty"`
		Moved         uint64                  `json:"moved,omitempty"`
		Loss          *status.DataLoss        `json:"loss,omitempty"`
		Backlog       status.Backlog          `json:"backlog,omitzero"`
		Groups        status.MessageGroupList `json:"groups,omitzero"`
	}
)

func TestReleasedFormsOfNodeCalls(t *testing.T) {
	type req = releasedRequest
	type rep = releasedReply
	query, answer := status.AMQPQuery{Node: "n"}, status.AMQPAnswer{AMQPNode: status.AMQPNode{Why: "w"}}
	nodecalltest.CheckForm(t, describeAMQP, 0, query, answer, req{Op: "amqp", AMQP: query}, rep{AMQP: answer})
	facts := &status.Facts{Name: "n"}
	nodecalltest.CheckForm(t, readFacts, 7, nodecall.None{}, facts, req{Op: "groups", Group: 7}, rep{Facts: facts})
	port := status.HTTPSNode{Known: true}
	nodecalltest.CheckForm(t, describeHTTPS, 0, nodecall.None{}, port, req{Op: "https"}, rep{HTTPS: port})
	part, result := mover.RedriveRequest{To: 4}, mover.RedriveResult{Next: 9}
	nodecalltest.CheckForm(t, redrive, 7, part, result, req{Op: "redrive", Group: 7, Redrive: &part},
		rep{Redrive: &result})
	nodecalltest.CheckForm(t, transfer, 7, 3, nodecall.None{}, req{Op: "transfer", Group: 7, To: 3}, rep{})
}

func checkLeaderForm[Q, A any](t *testing.T, c leaderCall[Q, A], q Q, a A, req releasedUsers, rep releasedUsersReply) {
	t.Helper()
	req.UID = 7
	nodecalltest.CheckForm(t, c.call, 7, q, a, releasedRequest{Op: "users", Users: &req}, releasedReply{Users: rep})
}

func TestReleasedFormsOfLeaderCalls(t *testing.T) {
	type req = releasedUsers
	type rep = releasedUsersReply
	page, subscriptions := status.UsersPage{From: []byte("a"), Limit: 2}, status.SubscriptionList{Next: "b"}
	checkLeaderForm(t, listSubscriptions, page, subscriptions, req{Kind: status.Subscriptions, Page: &page},
		rep{Subscriptions: subscriptions})
	producers := producerPage{status.ProducerList{Next: "b"}, map[string]uint64{"p": 1}}
	checkLeaderForm(t, listProducers, page, producers, req{Kind: status.Producers, Page: &page},
		rep{Producers: producers.Producers, Lows: producers.Lows})
	for kind, call := range map[status.UserKind]leaderCall[status.EndRequest, []string]{
		status.Subscriptions: endSubscriptions, status.Producers: endProducers,
	} {
		end, ended := status.EndRequest{Kind: kind, ID: []byte("a")}, []string{"a"}
		checkLeaderForm(t, call, end, ended, req{Kind: kind, End: &end}, rep{Ended: ended})
	}
	loss, events := lossRequest{Term: 3}, &status.DataLoss{Count: 1}
	checkLeaderForm(t, acknowledgeLoss, loss, events, req{Loss: &loss}, rep{Loss: events})
	checkLeaderForm(t, acknowledgeLoss, loss, nil, req{Loss: &loss}, rep{})
	checkLeaderForm(t, holdMoves, holdRequest{ID: 1}, 4, req{Hold: &holdRequest{ID: 1}}, rep{Moved: 4})
	reasons := status.Backlog{OtherHolders: 1}
	checkLeaderForm(t, askBacklog, status.BacklogQuery{}, reasons, req{Backlog: &status.BacklogQuery{}},
		rep{Backlog: reasons})
	query, groups := status.MessageGroupsQuery{Limit: 1}, status.MessageGroupList{Total: 1}
	checkLeaderForm(t, listMessageGroups, query, groups, req{Groups: &query}, rep{Groups: groups})
}
