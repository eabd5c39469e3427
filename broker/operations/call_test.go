package operations

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/cluster/slownode"
	"weida/broker/control"
	"weida/broker/queue/mover"
	"weida/broker/rabbit/amqp"
	declarer "weida/broker/rabbit/declare"
	"weida/broker/wire"
	"weida/raftstore"
)

var echo = declare(nodeCall[string, string]{
	name: "echo",
	serve: func(_ *Node, _ context.Context, uid uint64, text string) (string, error) {
		switch text {
		case "refuse":
			return "", queueDeleted()
		case "fail":
			return "", raftstore.ErrNoGroup
		}
		return strings.Repeat(text, int(uid)), nil
	},
})

// served returns what the asking node decodes from another node's answer.
func served(t *testing.T, call, text string) (string, error) {
	t.Helper()
	b, err := encodeRequest(call, 2, text)
	if err != nil {
		t.Fatal(err)
	}
	if b, err = new(Node).Serve(t.Context(), b); err != nil {
		return "", err
	}
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	return decodeReply[string](call, z)
}

func TestCallReturnsItsAnswerOrItsRefusal(t *testing.T) {
	if got, err := served(t, echo.name, "a"); got != "aa" || err != nil {
		t.Errorf("the answer is %q, %v", got, err)
	}
	if _, err := served(t, echo.name, "refuse"); !reflect.DeepEqual(err, queueDeleted()) {
		t.Errorf("the refusal is %v", err)
	}
	_, err := served(t, echo.name, "fail")
	if no, ok := errors.AsType[*wire.Error](err); !ok || no.Code != wire.NoGroup {
		t.Errorf("the store's error is %v", err)
	}
	if _, err := served(t, "slip", "a"); err == nil || errors.As(err, new(*wire.Error)) {
		t.Errorf("a call that no node knows ends in %v", err)
	}
}

// The JSON of the releases up to cluster version 8.
type (
	releasedRequest struct {
		Op      string                `json:"op"`
		Group   uint64                `json:"group,omitempty"`
		To      uint64                `json:"to,omitempty"`
		Owner   control.Exclusive     `json:"owner,omitzero"`
		Version uint64                `json:"version,omitempty"`
		Users   *releasedUsers        `json:"users,omitempty"`
		Redrive *mover.RedriveRequest `json:"redrive,omitempty"`
		AMQP    status.AMQPQuery      `json:"amqp,omitzero"`
		Slow    slowRequest           `json:"slow,omitzero"`
	}
	releasedUsers struct {
		UID     uint64                     `json:"uid"`
		Kind    status.UserKind            `json:"kind"`
		Page    *status.UsersPage          `json:"page,omitempty"`
		End     *status.EndRequest         `json:"end,omitempty"`
		Loss    *lossRequest               `json:"loss,omitempty"`
		Hold    *holdRequest               `json:"hold,omitempty"`
		Count   *countRequest              `json:"count,omitempty"`
		Backlog *status.BacklogQuery       `json:"backlog,omitempty"`
		Groups  *status.MessageGroupsQuery `json:"groups,omitempty"`
	}
	releasedReply struct {
		Facts    *status.Facts        `json:"facts,omitempty"`
		Users    releasedUsersReply   `json:"users,omitzero"`
		Redrive  *mover.RedriveResult `json:"redrive,omitempty"`
		HTTPS    status.HTTPSNode     `json:"https,omitzero"`
		AMQP     status.AMQPAnswer    `json:"amqp,omitzero"`
		Owner    amqp.OwnerState      `json:"owner,omitempty"`
		LinkLost bool                 `json:"linkLost,omitempty"`
		Slow     slownode.Report      `json:"slow,omitzero"`
	}
	releasedUsersReply struct {
		Subscriptions status.SubscriptionList `json:"subscriptions,omitzero"`
		Producers     status.ProducerList     `json:"producers,omitzero"`
		Lows          map[string]uint64       `json:"lows,omitempty"`
		Ended         []string                `json:"ended,omitempty"`
		Moved         uint64                  `json:"moved,omitempty"`
		Loss          *status.DataLoss        `json:"loss,omitempty"`
		Counts        declarer.Counts         `json:"counts,omitzero"`
		Backlog       status.Backlog          `json:"backlog,omitzero"`
		Groups        status.MessageGroupList `json:"groups,omitzero"`
	}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// checkForm checks that a release and this build understand each other's request and reply.
func checkForm[Q, A any](t *testing.T, c nodeCall[Q, A], uid uint64, q Q, a A, req releasedRequest, rep releasedReply) {
	t.Helper()
	if got := must(decode[releasedRequest](must(encodeRequest(c.name, uid, q)))); !reflect.DeepEqual(got, req) {
		t.Errorf("%s: a release reads the request as %+v", c.name, got)
	}
	r := must(decodeRequest(must(json.Marshal(req))))
	if got := must(decode[Q](r.body)); r.call != c.name || r.uid != uid || !reflect.DeepEqual(got, q) {
		t.Errorf("%s: a release's request is read as %s of %d with %+v", c.name, r.call, r.uid, got)
	}
	if got := must(decode[releasedReply](must(encodeReply(c.name, a)))); !reflect.DeepEqual(got, rep) {
		t.Errorf("%s: a release reads the reply as %+v", c.name, got)
	}
	if got := must(decodeReply[A](c.name, bytes.NewReader(must(json.Marshal(rep))))); !reflect.DeepEqual(got, a) {
		t.Errorf("%s: a release's reply is read as %+v", c.name, got)
	}
}

func TestReleasedFormsOfNodeCalls(t *testing.T) {
	type req = releasedRequest
	type rep = releasedReply
	query, answer := status.AMQPQuery{Node: "n"}, status.AMQPAnswer{AMQPNode: status.AMQPNode{Why: "w"}}
	checkForm(t, describeAMQP, 0, query, answer, req{Op: "amqp", AMQP: query}, rep{AMQP: answer})
	checkForm(t, awaitApplied, 0, 5, none{}, req{Op: "applied", Version: 5}, rep{})
	checkForm(t, closeAMQP, 0, none{}, none{}, req{Op: "closeAMQP"}, rep{})
	facts := &status.Facts{Name: "n"}
	checkForm(t, readFacts, 7, none{}, facts, req{Op: "groups", Group: 7}, rep{Facts: facts})
	port := status.HTTPSNode{Known: true}
	checkForm(t, describeHTTPS, 0, none{}, port, req{Op: "https"}, rep{HTTPS: port})
	checkForm(t, hasLostLink, 0, 3, true, req{Op: "link", To: 3}, rep{LinkLost: true})
	owner := control.Exclusive{Node: "n", Incarnation: 2}
	for _, state := range []amqp.OwnerState{amqp.OwnerGone, amqp.OwnerConnected} {
		checkForm(t, askOwner, 0, owner, state, req{Op: "owner", Owner: owner}, rep{Owner: state})
	}
	part, result := mover.RedriveRequest{To: 4}, mover.RedriveResult{Next: 9}
	checkForm(t, redrive, 7, part, result, req{Op: "redrive", Group: 7, Redrive: &part}, rep{Redrive: &result})
	report := slownode.Report{Paused: 1}
	slow := slowRequest{From: 1, Report: report}
	checkForm(t, exchangeReports, 0, slow, report, req{Op: "slow", Slow: slow}, rep{Slow: report})
	checkForm(t, transfer, 7, 3, none{}, req{Op: "transfer", Group: 7, To: 3}, rep{})
}

func checkLeaderForm[Q, A any](t *testing.T, c leaderCall[Q, A], q Q, a A, req releasedUsers, rep releasedUsersReply) {
	t.Helper()
	req.UID = 7
	checkForm(t, c.call, 7, q, a, releasedRequest{Op: "users", Users: &req}, releasedReply{Users: rep})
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
	checkLeaderForm(t, hold, holdRequest{ID: 1}, 4, req{Hold: &holdRequest{ID: 1}}, rep{Moved: 4})
	counts := declarer.Counts{Ready: 1}
	checkLeaderForm(t, count, countRequest{}, counts, req{Count: &countRequest{}}, rep{Counts: counts})
	reasons := status.Backlog{OtherHolders: 1}
	checkLeaderForm(t, backlog, status.BacklogQuery{}, reasons, req{Backlog: &status.BacklogQuery{}},
		rep{Backlog: reasons})
	query, groups := status.MessageGroupsQuery{Limit: 1}, status.MessageGroupList{Total: 1}
	checkLeaderForm(t, listMessageGroups, query, groups, req{Groups: &query}, rep{Groups: groups})
}

func TestReplyLeavesOutZeroFields(t *testing.T) {
	got := must(encodeReply(readFacts.name, &status.Facts{Groups: []status.Group{{ID: 7}}}))
	if string(got) != `{"facts":{"groups":[{"id":7}]}}` {
		t.Errorf("the reply is %s", got)
	}
}
