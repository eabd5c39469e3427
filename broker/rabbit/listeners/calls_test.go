package listeners

import (
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/nodecall/nodecalltest"
	"weida/broker/rabbit/amqp"
	"weida/broker/rabbit/declare"
)

// The JSON of the releases up to cluster version 8.
type (
	releasedRequest struct {
		Op    string            `json:"op"`
		To    uint64            `json:"to,omitempty"`
		Owner control.Exclusive `json:"owner,omitzero"`
		Users *releasedUsers    `json:"users,omitempty"`
	}
	releasedUsers struct {
		UID   uint64          `json:"uid"`
		Kind  status.UserKind `json:"kind"`
		Count *countRequest   `json:"count,omitempty"`
	}
	releasedReply struct {
		Users    releasedUsersReply `json:"users,omitzero"`
		Owner    amqp.OwnerState    `json:"owner,omitempty"`
		LinkLost bool               `json:"linkLost,omitempty"`
	}
	releasedUsersReply struct {
		Counts declare.Counts `json:"counts,omitzero"`
	}
)

func TestReleasedFormsOfCalls(t *testing.T) {
	type req = releasedRequest
	type rep = releasedReply
	nodecalltest.CheckForm(t, closeAMQP, 0, nodecall.None{}, nodecall.None{}, req{Op: "closeAMQP"}, rep{})
	nodecalltest.CheckForm(t, hasLostLink, 0, 3, true, req{Op: "link", To: 3}, rep{LinkLost: true})
	owner := control.Exclusive{Node: "n", Incarnation: 2}
	for _, state := range []amqp.OwnerState{amqp.OwnerGone, amqp.OwnerConnected} {
		nodecalltest.CheckForm(t, askOwner, 0, owner, state, req{Op: "owner", Owner: owner}, rep{Owner: state})
	}
	counts, users := declare.Counts{Ready: 1}, releasedUsers{UID: 7, Count: &countRequest{}}
	nodecalltest.CheckForm(t, count.Call, 7, countRequest{}, counts, req{Op: "users", Users: &users},
		rep{Users: releasedUsersReply{counts}})
}
