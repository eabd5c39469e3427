package kafkaquorum

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/api/status"
	"weida/broker/wire"
)

type (
	quorumPartition = kmsg.DescribeQuorumResponseTopicPartition
	replicaState    = kmsg.DescribeQuorumResponseTopicPartitionReplicaState
)

// quorumResponse is a DescribeQuorum response with the field that kmsg does not have.
type quorumResponse struct {
	kmsg.DescribeQuorumResponse
	committedVoters map[string][]replicaState // of partition 0, by topic
}

// describeQuorum describes the requested partitions. A partition that is named again is left out, so a small request
// cannot have a large response.
func (s *snapshot) describeQuorum(req *kmsg.DescribeQuorumRequest) *quorumResponse {
	res := &quorumResponse{committedVoters: make(map[string][]replicaState)}
	res.Version = req.Version
	count := 0
	for _, asked := range req.Topics {
		count += max(len(asked.Partitions), 1)
	}
	if count > PartitionsMax {
		res.ErrorCode = kerr.InvalidRequest.Code
		res.ErrorMessage = new(fmt.Sprintf("the request names %d partitions; the limit is %d", count, PartitionsMax))
		return res
	}
	seen, named := make(map[*topic]bool), make(map[int32]bool)
	for _, asked := range req.Topics {
		out := kmsg.DescribeQuorumResponseTopic{Topic: asked.Topic}
		for _, p := range asked.Partitions {
			switch t := s.byName[asked.Topic]; {
			case t == nil || p.Partition != 0:
				out.Partitions = append(out.Partitions, quorumPartition{
					Partition: p.Partition, ErrorCode: kerr.UnknownTopicOrPartition.Code, LeaderID: -1, LeaderEpoch: -1,
				})
			case !seen[t]:
				seen[t] = true
				g := status.QuorumOf(t.SurveyedGroup)
				if t.name == controlTopic && req.Version < committedVotersVersion {
					g = withLeaderAsVoter(g)
				}
				out.Partitions = append(out.Partitions, quorumPartition{
					ErrorCode: errorCode(wire.Code(g.ErrorCode)), ErrorMessage: g.ErrorMessage,
					LeaderID: g.LeaderID, LeaderEpoch: g.LeaderEpoch, HighWatermark: g.HighWatermark,
					CurrentVoters: replicaStates(g.CurrentVoters, named), Observers: replicaStates(g.Observers, named),
				})
				res.committedVoters[t.name] = replicaStates(g.CommittedVoters, named)
			}
		}
		res.Topics = append(res.Topics, out)
	}
	for _, n := range s.Nodes {
		if !named[n.NodeID] {
			continue
		}
		node := kmsg.DescribeQuorumResponseNode{NodeID: n.NodeID}
		for _, l := range n.Listeners {
			node.Listeners = append(node.Listeners,
				kmsg.DescribeQuorumResponseNodeListener{Name: l.Name, Host: l.Host, Port: l.Port})
		}
		res.Nodes = append(res.Nodes, node)
	}
	return res
}

// withLeaderAsVoter keeps the leader among the current voters while a change removes or demotes it. It votes until that
// change is complete, and kafka-metadata-quorum fails if the leader is not a voter.
func withLeaderAsVoter(g status.GroupQuorum) status.GroupQuorum {
	leads := func(r status.ReplicaState) bool { return r.ReplicaID == g.LeaderID }
	if i := slices.IndexFunc(g.CommittedVoters, leads); i >= 0 && !slices.ContainsFunc(g.CurrentVoters, leads) {
		g.CurrentVoters = slices.Concat(g.CurrentVoters, g.CommittedVoters[i:i+1])
		g.Observers = slices.DeleteFunc(slices.Clone(g.Observers), leads)
	}
	return g
}

// errorCode translates the error of a group.
func errorCode(c wire.Code) int16 {
	switch c {
	case 0:
		return 0
	case wire.NotLeader:
		return kerr.NotLeaderForPartition.Code
	case wire.NoGroup: // clients do not retry this one
		return kerr.InvalidRequest.Code
	default:
		return kerr.UnknownServerError.Code
	}
}

// replicaStates converts replicas, and adds their nodes to named.
func replicaStates(list []status.ReplicaState, named map[int32]bool) []replicaState {
	out := make([]replicaState, len(list))
	for i, r := range list {
		named[r.ReplicaID] = true
		out[i] = replicaState{
			ReplicaID: r.ReplicaID, LogEndOffset: r.LogEndOffset,
			LastFetchTimestamp: r.LastFetchTimestamp, LastCaughtUpTimestamp: r.LastCaughtUpTimestamp,
		}
		if id, err := hex.DecodeString(strings.ReplaceAll(r.ReplicaDirectoryID, "-", "")); err == nil {
			copy(out[i].ReplicaDirectoryID[:], id)
		}
	}
	return out
}
