package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/wire"
	"weida/raftstore"
)

// A call between nodes is one byte for its kind, followed by its content. Kind 0 is the probe of package peer.
const (
	// callCommand carries a command for the control log. The reply is a commandReply in JSON.
	callCommand = 1
	// callAdmin carries a call of package nodecall.
	callAdmin = 2
	// callJoin asks for the id of the caller's replica of the control log. The reply is 8 bytes; zero if it has none.
	callJoin = 3
	// callVersion asks for the control leader's registry version. The reply is 8 bytes, or empty from any other node.
	// It may carry the term in which the caller follows that leader, in 8 bytes.
	callVersion = 4
	// callMembers carries a registry version in 8 bytes. The reply is a memberList in JSON, empty unless it is later.
	callMembers = 5
	// callCommands carries a JSON array of commands. The reply is an array of commandReply in the same order.
	callCommands = 6
	// callExit carries an exitNotice in JSON. The reply is empty.
	callExit = 7
)

// commandReply says how a forwarded command ended.
type commandReply struct {
	NotLeading bool            `json:"notLeading,omitempty"`
	Code       wire.Code       `json:"code,omitempty"` // of the error, if there is one
	Detail     string          `json:"detail,omitempty"`
	Result     *control.Result `json:"result,omitempty"`
}

// serve answers a call from another node.
func (p *Peers) serve(ctx context.Context, from raftstore.NodeID, request []byte) (reply []byte, err error) {
	if len(request) == 0 {
		return nil, errors.New("empty call")
	}
	if !p.serving.Load() {
		return nil, errors.New("this node is starting, or is waiting to join the cluster")
	}
	switch kind, content := request[0], request[1:]; kind {
	case callCommand:
		cmd, err := control.Decode(content)
		if err != nil {
			return nil, err
		}
		return json.Marshal(p.serveCommand(ctx, cmd, content))
	case callCommands:
		return p.serveCommands(ctx, content)
	case callJoin:
		return binary.BigEndian.AppendUint64(nil, p.controlReplicaOf(from)), nil
	case callMembers:
		return p.serveMembers(content)
	case callVersion:
		return p.serveVersion(ctx, from, content), nil
	case callExit:
		return nil, p.exits.record(from, content)
	case callAdmin:
		return p.serveAdmin(ctx, content)
	default:
		return nil, fmt.Errorf("unknown call kind %d from node %d; the nodes run different versions", kind, uint64(from))
	}
}

// serveVersion returns the registry's version if a majority has this node as its leader. In a small cluster the caller
// completes that majority, which saves a round trip.
func (p *Peers) serveVersion(ctx context.Context, from raftstore.NodeID, term []byte) (reply []byte) {
	confirmed := len(term) == 8 && p.registry.LeadsMajorityWith(from, raftstore.Term(binary.BigEndian.Uint64(term)))
	if confirmed || p.registry.ConfirmLeader(ctx) {
		p.registry.Read(func(s *control.State) { reply = binary.BigEndian.AppendUint64(nil, s.Version()) })
	}
	return reply
}

// serveCommand proposes another node's command, if this node leads and the command could change the state.
func (p *Peers) serveCommand(ctx context.Context, cmd control.Command, encoded []byte) commandReply {
	var result control.Result
	var futile bool
	if !p.registry.ReadAsLeader(func(s *control.State) { result, futile = s.Futile(cmd) }) {
		return commandReply{NotLeading: true}
	}
	if futile {
		return commandReply{Result: &result}
	}
	result, err := p.registry.ProposeLocal(ctx, encoded)
	var coded *wire.Error
	switch {
	case err == nil:
		return commandReply{Result: &result}
	case errors.Is(err, registry.ErrNotLeader):
		return commandReply{NotLeading: true}
	case errors.As(err, &coded):
		return commandReply{Code: coded.Code, Detail: coded.Detail}
	}
	return commandReply{Code: wire.MutationIndeterminate, Detail: err.Error()}
}

// forward sends one command to another node.
func (p *Peers) forward(ctx context.Context, leader raftstore.NodeID, command []byte) (control.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, registry.CommitTimeout)
	defer cancel()
	var reply commandReply
	b, err := p.links.Call(ctx, leader, append([]byte{callCommand}, command...))
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}
	return reply.outcome(err)
}

// outcome returns what a registry.Forwarder returns for a reply, or for the error of its call.
func (reply *commandReply) outcome(err error) (control.Result, error) {
	var down *peer.DownError
	var refused *peer.StreamRefusedError
	switch {
	case errors.As(err, &down): // nothing was sent, so another node may be tried
		err = registry.ErrNotLeader
	case errors.As(err, &refused):
		err = registry.NotCommitted(err.Error())
	case errors.Is(err, context.DeadlineExceeded):
		err = registry.Indeterminate(registry.WhyNoCommit(err))
	case err != nil:
		err = registry.Indeterminate("The call to the control leader ended without an answer")
	case reply.NotLeading:
		err = registry.ErrNotLeader
	case reply.Code != 0:
		err = &wire.Error{Code: reply.Code, Detail: reply.Detail}
	case reply.Result == nil:
		err = registry.Indeterminate("The leader's reply is empty")
	default:
		return *reply.Result, nil
	}
	return control.Result{}, err
}

// Reachable implements nodecall.Links.
func (p *Peers) Reachable(node raftstore.NodeID) bool { return p.links.Reachable(node) }

// Ask implements nodecall.Links.
func (p *Peers) Ask(ctx context.Context, to raftstore.NodeID, request []byte) ([]byte, error) {
	return p.links.Call(ctx, to, append([]byte{callAdmin}, request...))
}

// callForNumber makes a call whose reply is one number.
func (p *Peers) callForNumber(ctx context.Context, to raftstore.NodeID, request []byte) (uint64, bool) {
	b, err := p.links.Call(ctx, to, request)
	if err != nil || len(b) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(b), true
}

// catchUp waits until this node's registry has everything that the control leader had at the time of the call. It
// returns false if that takes longer than registry.LeaderTimeout. If the timeout fires late, this process was paused,
// and the wait begins again.
func (p *Peers) catchUp(ctx context.Context) bool {
	late := time.Now().Add(registry.LeaderTimeout + registry.RetryInterval)
	return p.catchUpOnce(ctx) || time.Now().After(late) && p.catchUpOnce(ctx)
}

func (p *Peers) catchUpOnce(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, registry.LeaderTimeout)
	defer cancel()
	for {
		l, turnover := p.registry.Leadership()
		if l.Leads && p.registry.ConfirmLeader(ctx) {
			return true
		}
		if !l.Leads && l.Leader != 0 {
			request := binary.BigEndian.AppendUint64([]byte{callVersion}, uint64(l.Term))
			version, ok := p.callForNumber(ctx, l.Leader, request)
			if ok {
				return p.registry.AwaitIndex(ctx, version) == nil
			}
		}
		select {
		case <-turnover:
		case <-time.After(registry.RetryInterval):
		case <-ctx.Done():
			return false
		}
	}
}
