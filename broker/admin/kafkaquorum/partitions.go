package kafkaquorum

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/internal/lists"
)

// describePartitions returns one page of the requested topics, or of all topics, in the order of their names.
func (s *snapshot) describePartitions(req *kmsg.DescribeTopicPartitionsRequest) *kmsg.DescribeTopicPartitionsResponse {
	names := lists.Map(req.Topics, func(asked kmsg.DescribeTopicPartitionsRequestTopic) string { return asked.Topic })
	if len(names) == 0 {
		names = slices.Collect(maps.Keys(s.byName))
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if c := req.Cursor; c != nil {
		at, found := slices.BinarySearch(names, c.Topic)
		if found && c.Partition > 0 { // past the topic's only partition
			at++
		}
		names = names[at:]
	}
	res := kmsg.NewPtrDescribeTopicPartitionsResponse()
	if limit := min(max(int(req.ResponsePartitionLimit), 1), PartitionsMax); len(names) > limit {
		res.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: names[limit]}
		names = names[:limit]
	}
	for _, name := range names {
		out := kmsg.NewDescribeTopicPartitionsResponseTopic()
		out.Topic, out.ErrorCode = &name, kerr.UnknownTopicOrPartition.Code
		if t := s.byName[name]; t != nil {
			m := t.metadata()
			p := m.Partitions[0]
			out.ErrorCode, out.TopicID, out.IsInternal = 0, m.TopicID, m.IsInternal
			out.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{{
				ErrorCode: p.ErrorCode, LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch,
				Replicas: p.Replicas, ISR: p.ISR, OfflineReplicas: p.OfflineReplicas,
				// The schema allows null here, but a Kafka broker sends empty lists.
				EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{},
			}}
		}
		res.Topics = append(res.Topics, out)
	}
	return res
}
