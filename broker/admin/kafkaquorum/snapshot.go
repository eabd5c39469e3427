package kafkaquorum

import (
	"context"
	"encoding/binary"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/internal/host/wait"
)

// controlTopic is the name of the control group. Kafka's clients ask for the quorum of this topic.
const controlTopic = "__cluster_metadata"

// topicName returns the topic of a group. A queue keeps its name, unless that is controlTopic or the group of a pool
// after any number of "queue/". Such a queue keeps the name of its group, so that no two groups share a topic.
func topicName(group string) string {
	if group == status.ControlName {
		return controlTopic
	}
	prefix := status.QueueGroup("")
	name := strings.TrimPrefix(group, prefix)
	rest := name
	for more := true; more; {
		rest, more = strings.CutPrefix(rest, prefix)
	}
	if rest == controlTopic || strings.HasPrefix(rest, status.PoolGroup("")) {
		return group
	}
	return name
}

// topic is one group.
type topic struct {
	name string
	id   [16]byte // the group's id; the control group's is 1, like that of Kafka's metadata topic
	*status.SurveyedGroup
}

// snapshot is a survey with indexes. It does not change, so requests share it.
type snapshot struct {
	status.Survey
	clusterID string
	topics    []*topic
	byName    map[string]*topic
	byID      map[[16]byte]*topic
}

func newSnapshot(survey status.Survey, clusterID string) *snapshot {
	s := &snapshot{
		Survey: survey, clusterID: clusterID, byName: make(map[string]*topic), byID: make(map[[16]byte]*topic),
	}
	for i := range survey.Groups {
		g := &survey.Groups[i]
		t := &topic{name: topicName(g.Quorum.Group), SurveyedGroup: g}
		binary.BigEndian.PutUint64(t.id[8:], g.ID)
		s.topics, s.byName[t.name], s.byID[t.id] = append(s.topics, t), t, t
	}
	return s
}

// A snapshot is reused for reuseFactor times as long as its survey took, within these bounds.
const (
	reuseFactor = 3
	reuseMin    = 250 * time.Millisecond
	reuseMax    = 5 * time.Second
)

// surveyCache bounds the work that requests cause on all nodes. It takes no survey while nobody asks.
type surveyCache struct {
	take func() *snapshot
	now  func() time.Time

	lock    chan struct{} // capacity 1; guards the fields below, and is held during a survey
	last    *snapshot
	expires time.Time
}

func (c *surveyCache) get(ctx context.Context) (*snapshot, error) {
	if !wait.Acquire(ctx, c.lock) {
		return nil, ctx.Err()
	}
	defer func() { <-c.lock }()
	if start := c.now(); !start.Before(c.expires) {
		c.last = c.take()
		end := c.now()
		c.expires = end.Add(min(max(reuseFactor*end.Sub(start), reuseMin), reuseMax))
	}
	return c.last, nil
}
