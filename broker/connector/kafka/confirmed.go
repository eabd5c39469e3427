package kafka

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// confirmedOffsets notices that Kafka has lost confirmed records: it then gives one of their offsets to a later record.
// It misses a loss if other producers fill those offsets first. It outlasts a connection, which an election ends.
type confirmedOffsets struct {
	mu     sync.Mutex
	topic  topicID         // guarded by mu; the other fields are about this topic
	next   map[int32]int64 // guarded by mu; by partition, the offset after the latest confirmed record
	reused *place          // guarded by mu; the latest offset that Kafka confirmed twice, or nil
}

type place struct {
	partition int32
	offset    int64
}

// add takes the records of a round with their results, in the order in which they were sent.
func (c *confirmedOffsets) add(topic topicID, records []kgo.Record, results []error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next == nil || topic != c.topic {
		c.topic, c.next, c.reused = topic, make(map[int32]int64), nil
	}
	for i := range records {
		r := &records[i]
		if results[i] != nil || r.Offset < 0 { // Kafka can confirm a repeated batch without its offset
			continue
		}
		if r.Offset < c.next[r.Partition] {
			c.reused = &place{r.Partition, r.Offset}
		}
		c.next[r.Partition] = r.Offset + 1
	}
}

// loss returns where the latest known loss of a topic was.
func (c *confirmedOffsets) loss(topic topicID) (partition int32, offset int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reused == nil || topic != c.topic {
		return 0, 0, false
	}
	return c.reused.partition, c.reused.offset, true
}
