package kafkaquorum

import "github.com/twmb/franz-go/pkg/kbin"

// committedVotersVersion is the version of DescribeQuorum that KIP-1204 drafts. It is version 2 with CommittedVoters
// between CurrentVoters and Observers. Its request is that of version 2.
const committedVotersVersion = 3

// noTags ends a structure that has no tagged fields.
const noTags = 0

// appendTo encodes the response. kmsg encodes the released versions.
func (r *quorumResponse) appendTo(b []byte) []byte {
	if r.Version < committedVotersVersion {
		return r.AppendTo(b)
	}
	b = kbin.AppendInt16(b, r.ErrorCode)
	b = kbin.AppendCompactNullableString(b, r.ErrorMessage)
	b = kbin.AppendCompactArrayLen(b, len(r.Topics))
	for _, t := range r.Topics {
		b = kbin.AppendCompactString(b, t.Topic)
		b = kbin.AppendCompactArrayLen(b, len(t.Partitions))
		for _, p := range t.Partitions {
			var committed []replicaState
			if p.Partition == 0 {
				committed = r.committedVoters[t.Topic]
			}
			b = kbin.AppendInt32(b, p.Partition)
			b = kbin.AppendInt16(b, p.ErrorCode)
			b = kbin.AppendCompactNullableString(b, p.ErrorMessage)
			b = kbin.AppendInt32(b, p.LeaderID)
			b = kbin.AppendInt32(b, p.LeaderEpoch)
			b = kbin.AppendInt64(b, p.HighWatermark)
			b = appendReplicas(b, p.CurrentVoters)
			b = appendReplicas(b, committed)
			b = appendReplicas(b, p.Observers)
			b = append(b, noTags)
		}
		b = append(b, noTags)
	}
	b = kbin.AppendCompactArrayLen(b, len(r.Nodes))
	for _, n := range r.Nodes {
		b = kbin.AppendInt32(b, n.NodeID)
		b = kbin.AppendCompactArrayLen(b, len(n.Listeners))
		for _, l := range n.Listeners {
			b = kbin.AppendCompactString(b, l.Name)
			b = kbin.AppendCompactString(b, l.Host)
			b = kbin.AppendUint16(b, l.Port)
			b = append(b, noTags)
		}
		b = append(b, noTags)
	}
	return append(b, noTags)
}

func appendReplicas(b []byte, list []replicaState) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, r := range list {
		b = kbin.AppendInt32(b, r.ReplicaID)
		b = kbin.AppendUuid(b, r.ReplicaDirectoryID)
		b = kbin.AppendInt64(b, r.LogEndOffset)
		b = kbin.AppendInt64(b, r.LastFetchTimestamp)
		b = kbin.AppendInt64(b, r.LastCaughtUpTimestamp)
		b = append(b, noTags)
	}
	return b
}
