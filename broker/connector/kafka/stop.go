package kafka

import (
	"fmt"
	"sync"

	"weida/broker/connector/driver"
)

// Why a source cannot continue at an offset.
const (
	whyRemoved   = "Kafka has removed records that the source has not read"
	whyUnsure    = "the group has no offset, and Kafka has removed records that the queue may lack"
	whyTruncated = "Kafka has truncated the log before that offset"
)

const adviceNewGroup = "set policy.group to a new name and policy.startAt to begin"

// positionLost says that the source cannot continue at an offset.
func (s *source) positionLost(partition int32, offset int64, why string) error {
	stops.Store(s.stopKey(), stop{group: s.group, lost: true})
	return &driver.Error{
		Reason: driver.PositionLost,
		Err:    fmt.Errorf("partition %d of topic %s cannot be read from offset %d: %s", partition, s.topic, offset, why),
		Advice: "to continue with the records that remain after those in the queue, reset the offsets of the consumer " +
			"group " + s.group + " with kafka-consumer-groups.sh --reset-offsets, or " + adviceNewGroup,
	}
}

// rewound refuses a reset to before the queue's end. The queue knows only how far it has a partition, not from where,
// so it would drop older records as repeats even if it never had them.
func (s *source) rewound(partition int32, offset, end int64) error {
	stops.Store(s.stopKey(), stop{group: s.group})
	return &driver.Error{
		Reason: driver.PositionLost,
		Err: fmt.Errorf("partition %d of topic %s was reset to offset %d, but the queue has reached offset %d and takes "+
			"no older records from this connector", partition, s.topic, offset, end),
		Advice: "to store every record from the reset offsets on, also those that the queue has had, delete the " +
			"connector and create it again with policy.group " + s.group + "; to continue after the queue's records, " +
			adviceNewGroup,
	}
}

// stops has the sources of this process that have reported PositionLost and not continued since. In Kafka and in the
// queue, a new group looks like one whose offsets have expired. Only the earlier report shows that it is a remedy, and
// the report must outlast the change of the spec. After a restart, the source reports again.
var stops sync.Map // from stopKey to stop

type stopKey struct {
	connector string
	topic     topicID
}

type stop struct {
	group string
	lost  bool // Kafka has lost records; false for a refused reset
}

func (s *source) stopKey() stopKey { return stopKey{s.name, s.id} }
