package kafkaquorum

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type cursor = kmsg.DescribeTopicPartitionsRequestCursor

func partitionsRequest(limit int32, from *cursor, topics ...string) *kmsg.DescribeTopicPartitionsRequest {
	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit, Cursor: from}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	return req
}

func TestDescribeTopicPartitions(t *testing.T) {
	t.Parallel()
	req := partitionsRequest(9, nil, "stuck", "orders", "absent", "orders", controlTopic)
	var got []string
	for _, topic := range ask[*kmsg.DescribeTopicPartitionsResponse](t, fixtureSnapshot(), req, 0).Topics {
		line := fmt.Sprint(*topic.Topic, " ", topic.ErrorCode, topic.TopicID[15], topic.IsInternal)
		for _, p := range topic.Partitions {
			line += fmt.Sprint(": ", p.ErrorCode, p.LeaderID, p.LeaderEpoch, p.Replicas, p.ISR)
		}
		got = append(got, line)
	}
	if want := []string{
		"__cluster_metadata 0 1 true: 0 1 5 [1 2 3] [1 2]", "absent 3 0 false",
		"orders 0 71 false: 0 1 2147483647 [1 2 3] [1 2]", "stuck 0 72 false: 5 -1 0 [2 3] []",
	}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestDescribeTopicPartitionsInPages(t *testing.T) {
	t.Parallel()
	s := fixtureSnapshot()
	for want, req := range map[string]*kmsg.DescribeTopicPartitionsRequest{
		"__cluster_metadata audit orders stuck": partitionsRequest(4, nil),
		"__cluster_metadata audit next=orders":  partitionsRequest(2, nil),
		"__cluster_metadata next=audit":         partitionsRequest(-1, nil),
		"orders stuck":                          partitionsRequest(2, &cursor{Topic: "orders"}),
		"stuck":                                 partitionsRequest(2, &cursor{Topic: "orders", Partition: 1}),
		"orders next=stuck":                     partitionsRequest(1, &cursor{Topic: "deleted", Partition: 1}),
		"":                                      partitionsRequest(1, &cursor{Topic: "z"}, "audit"),
	} {
		res := ask[*kmsg.DescribeTopicPartitionsResponse](t, s, req, 0)
		var got []string
		for _, topic := range res.Topics {
			got = append(got, *topic.Topic)
		}
		if res.NextCursor != nil {
			got = append(got, "next="+res.NextCursor.Topic)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	var many []string
	for i := range PartitionsMax + 1 {
		many = append(many, fmt.Sprint(i))
	}
	res := ask[*kmsg.DescribeTopicPartitionsResponse](t, s, partitionsRequest(math.MaxInt32, nil, many...), 0)
	if len(res.Topics) != PartitionsMax || res.NextCursor == nil {
		t.Errorf("a page has %d topics and the cursor %v", len(res.Topics), res.NextCursor)
	}
}
