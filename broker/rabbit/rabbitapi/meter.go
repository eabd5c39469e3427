package rabbitapi

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// surveyAge is how long requests share the answers of all nodes. surveyTimeout limits the wait for them.
	surveyAge     = time.Second
	surveyTimeout = 2 * time.Second
	// directMax is the most queues whose leaders one request asks one by one.
	directMax = 32
	// A request waits that long for such a leader: leaderWait if it fails without the counts, and otherwise briefWait.
	leaderWait = 2 * time.Second
	briefWait  = 250 * time.Millisecond

	// A rate is measured over at least windowMin, and over window or more once there are samples for that.
	windowMin = time.Second
	window    = 5 * time.Second
	// sampleAgeMax is the age at which a sample is too old for a rate.
	sampleAgeMax = 2 * time.Minute
)

// reading is what a request learns of one queue.
type reading struct {
	now, before *status.QueueCounts // nil if no leader has answered
	total       passed              // since its creation
	err         error               // of the call to its leader, if there was one
}

func (r reading) deleted() bool { return adminclient.HasCode(r.err, wire.NoSuchResource) }

// meter reads the counts of queues, and keeps earlier ones for their rates. It samples only when it is asked.
type meter struct {
	node  Node
	tally tally

	surveying chan struct{}                  // a lock for the next two fields
	survey    map[uint64]*status.QueueCounts // by uid; shared
	surveyed  time.Time

	mu      sync.Mutex
	samples map[uint64]*samples // by uid; guarded by mu
	pruned  time.Time           // guarded by mu
}

// samples are two earlier counts of a queue. They are copies, so that no survey stays in memory for their sake.
type samples struct{ older, newer status.QueueCounts }

func newMeter(node Node) *meter {
	return &meter{node: node, surveying: make(chan struct{}, 1), samples: make(map[uint64]*samples)}
}

// read returns a reading for each queue. needed says that the request fails without all counts. A new leader has
// measured no rate yet. read may then take two samples, because a missing rate would be taken for 0.
func (m *meter) read(ctx context.Context, queues []*control.Queue, needed bool) []reading {
	list := make([]reading, len(queues))
	m.count(ctx, queues, list, needed)
	if !m.compare(queues, list, needed) && wait.Sleep(ctx, windowMin) {
		clear(list)
		m.count(ctx, queues, list, needed)
		m.compare(queues, list, needed)
	}
	return list
}

// count sets the current counts in a list.
func (m *meter) count(ctx context.Context, queues []*control.Queue, list []reading, needed bool) {
	var survey map[uint64]*status.QueueCounts
	if len(queues) > directMax || !needed && len(queues) > 0 {
		survey = m.surveyAll(ctx)
	}
	var missing []int // those that are newer than the survey, or have no leader
	for i, q := range queues {
		if list[i].now = survey[q.Metadata.UID]; list[i].now == nil {
			missing = append(missing, i)
		}
	}
	patience := briefWait
	if needed {
		patience = leaderWait
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for batch := range slices.Chunk(missing, directMax) {
		var asking sync.WaitGroup
		for _, i := range batch {
			asking.Go(func() {
				counts, err := m.node.QueueCounts(ctx, queues[i].Metadata.UID)
				if list[i].err = err; err == nil {
					list[i].now = &counts
				}
			})
		}
		if asking.Wait(); ctx.Err() != nil {
			return
		}
	}
}

func (m *meter) surveyAll(ctx context.Context) map[uint64]*status.QueueCounts {
	m.surveying <- struct{}{}
	defer func() { <-m.surveying }()
	if time.Since(m.surveyed) >= surveyAge {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), surveyTimeout) // other requests use it too
		defer cancel()
		m.survey = m.node.AllQueueCounts(ctx)
		m.surveyed = time.Now()
	}
	return m.survey
}

// compare sets the earlier counts in a list, and keeps the current ones. It returns false if some are too recent.
func (m *meter) compare(queues []*control.Queue, list []reading, needed bool) (enough bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); now.Sub(m.pruned) > sampleAgeMax {
		maps.DeleteFunc(m.samples, func(_ uint64, s *samples) bool { return now.Sub(s.newer.At) > sampleAgeMax })
		m.tally.prune(m.node.Registry().Queues)
		m.pruned = now
	}
	enough = true
	for i, q := range queues {
		now := list[i].now
		if now == nil {
			continue
		}
		if now.Dormant {
			delete(m.samples, now.UID)
			list[i].before = now
			list[i].total = m.tally.add(q, now)
			continue
		}
		s := m.samples[now.UID]
		switch stale := s == nil || now.At.Sub(s.newer.At) > sampleAgeMax; {
		case now.Earlier != nil && (stale || now.Term != s.newer.Term):
			s = &samples{*now.Earlier, *now}
			s.older.At = now.At.Add(-time.Duration(now.WindowMS) * time.Millisecond)
			m.samples[now.UID] = s
		case stale:
			s = &samples{*now, *now}
			m.samples[now.UID] = s
			if age := now.At.Sub(time.UnixMilli(q.Metadata.CreationTimestamp)); age < window && age > -window {
				s.older = status.QueueCounts{At: now.At.Add(-max(age, windowMin))} // a new queue has begun empty
			}
		case now.At.Sub(s.newer.At) >= window:
			s.older, s.newer = s.newer, *now
		}
		list[i].before = new(s.older)
		list[i].total = m.tally.add(q, now)
		// A new leader's first moments would understate the rate on which an autoscaler acts.
		measured := now.Earlier != nil && (!needed || now.Earlier.In == 0)
		enough = enough && (measured || now.At.Sub(s.older.At) >= windowMin)
	}
	return enough
}

// details is the change of a figure in each second.
type details struct {
	Rate float64 `json:"rate"`
}

// depth is the messages of one or more queues.
type depth struct {
	Messages        uint64  `json:"messages"`
	MessagesDetails details `json:"messages_details"`
	Ready           uint64  `json:"messages_ready"`
	ReadyDetails    details `json:"messages_ready_details"`
	Unacked         uint64  `json:"messages_unacknowledged"`
	UnackedDetails  details `json:"messages_unacknowledged_details"`
	Dead            uint64  `json:"messages_dlx,omitzero"`
}

// traffic is the messages that have passed through one or more queues.
type traffic struct {
	Publish           uint64  `json:"publish"`
	PublishDetails    details `json:"publish_details"`
	DeliverGet        uint64  `json:"deliver_get"`
	DeliverGetDetails details `json:"deliver_get_details"`
	Ack               uint64  `json:"ack"`
	AckDetails        details `json:"ack_details"`
}

func (t *traffic) count(p passed) {
	t.Publish += p.published
	t.DeliverGet += p.delivered
	t.Ack += p.acked
}

// load adds up readings. Of their traffic it adds only the rates, because totals include deleted queues.
type load struct {
	depth     depth
	traffic   traffic
	consumers uint64
	partial   bool // a leader has not answered
}

func (l *load) add(r reading) {
	if r.now == nil {
		l.partial = l.partial || !r.deleted()
		return
	}
	now, before, d, t := r.now, r.before, &l.depth, &l.traffic
	seconds := max(now.At.Sub(before.At), windowMin).Seconds()
	gauge := func(sum *uint64, change *details, now, before uint64) {
		*sum += now
		change.Rate += (float64(now) - float64(before)) / seconds
	}
	gauge(&d.Messages, &d.MessagesDetails, now.Ready+now.Unsettled, before.Ready+before.Unsettled)
	d.Messages += now.Delayed + now.Dead // a tool deletes a queue without messages
	gauge(&d.Ready, &d.ReadyDetails, now.Ready, before.Ready)
	gauge(&d.Unacked, &d.UnackedDetails, now.Unsettled, before.Unsettled)
	more := passedOf(now).since(passedOf(before))
	t.PublishDetails.Rate += float64(more.published) / seconds
	t.DeliverGetDetails.Rate += float64(more.delivered) / seconds
	t.AckDetails.Rate += float64(more.acked) / seconds
	d.Dead += now.Dead
	l.consumers += now.Consumers
}
