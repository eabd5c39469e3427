package status

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/internal/host/slowlock"
)

const (
	// A sample makes every node report all its groups. It is used for sampleTimePerGroup for each group that is judged by
	// itself, for sampleTimePerRow for each other one, and at least for sampleTimeMin. Sampling thus takes a small share
	// of the nodes' time however many readers there are.
	sampleTimeMin      = time.Second
	sampleTimePerGroup = time.Millisecond
	sampleTimePerRow   = 50 * time.Microsecond
	// rateGapMax is how long a sample may have been out of use and still be the start of a rate.
	rateGapMax = 30 * time.Second
	// overviewProblemsMax limits the problems that an overview lists.
	overviewProblemsMax = 20
)

// Sampler keeps the latest sample of a cluster. It takes one only when a request needs it.
type Sampler struct {
	Now func() time.Time

	mu     slowlock.Mutex // held while a sample is taken, so that concurrent requests share it
	latest *sample        // guarded by mu
}

// sample is the state of the cluster at one moment. It never changes.
type sample struct {
	at       time.Time // when the nodes were asked
	until    time.Time // when it goes out of use
	overview Overview  // without a page
	rows     []sampledRow
	passed   map[uint64]passed // by uid, of the queues whose leaders answered
}

// passed counts the messages that have entered and left a queue.
type passed struct{ in, out uint64 }

// Overview returns one page from a recent sample. If there is none, it calls gather for the facts of all nodes, and
// for the health and counters of this node.
func (s *Sampler) Overview(q RowQuery, gather func() (*Cluster, Health, Counters)) Overview {
	recent := s.recent(gather)
	o, rows := recent.overview, recent.rows
	if q.Only != nil {
		o, rows = recent.limitedTo(q.Only)
	}
	o.AgeSeconds = s.Now().Sub(recent.at).Seconds()
	q.fill(&o, rows)
	return o
}

// limitedTo returns an overview and rows that tell nothing about the queues which only rejects.
func (s *sample) limitedTo(only func(queue string) bool) (o Overview, rows []sampledRow) {
	o = Overview{
		RefreshSeconds: s.overview.RefreshSeconds, Counts: map[GroupHealth]int{}, Problems: []OverviewProblem{},
		Nodes: []Member{},
		Counters: Counters{
			Refusals: map[string]uint64{}, Published: map[string]uint64{}, Damaged: map[string]uint64{},
			FlushSeconds: Histogram{Bounds: []float64{}, Counts: []uint64{}},
		},
	}
	if s.overview.Totals.Rates != nil {
		o.Totals.Rates = new(Rates)
	}
	for i := range s.rows {
		row := &s.rows[i]
		if !only(row.Name) {
			continue
		}
		rows = append(rows, *row)
		o.Counts[row.Health]++
		if row.Load != nil {
			o.Totals.add(row.Load)
		} else {
			o.Uncounted++
		}
		for _, p := range row.problems {
			o.addProblem(p)
		}
	}
	o.QueueCount = len(rows)
	o.Healthy = o.Counts[Healthy] == len(rows)
	return o, rows
}

// recent returns a sample that is in use.
func (s *Sampler) recent(gather func() (*Cluster, Health, Counters)) *sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.Now(); s.latest == nil || !at.Before(s.latest.until) {
		k, health, counters := gather()
		all := k.census()
		next := newSample(all, at, s.latest)
		next.addHealth(all, health)
		next.overview.Counters = counters
		judged := time.Duration(len(all.views) - 1)
		use := max(sampleTimeMin, judged*sampleTimePerGroup+(time.Duration(len(all.entries))-judged)*sampleTimePerRow)
		next.until = s.Now().Add(use)
		next.overview.RefreshSeconds = use.Seconds()
		s.latest = next
	}
	return s.latest
}

// newSample computes the rows and totals. The rates are those since the sample before, which may be nil.
func newSample(k *census, at time.Time, before *sample) *sample {
	n := len(k.Registry.Queues)
	s := &sample{at: at, rows: make([]sampledRow, 0, n), passed: make(map[uint64]passed, n)}
	totals := &s.overview.Totals
	if before != nil && at.Sub(before.until) <= rateGapMax {
		totals.Rates = new(Rates)
	}
	for i := range k.Registry.Queues {
		q, v := &k.Registry.Queues[i], k.entries[i].view
		if q.Spec.Delays || q.Spec.IsPool {
			continue
		}
		name, uid := q.Metadata.Name, q.Metadata.UID
		row := sampledRow{QueueRow: QueueRow{Name: name, Replicas: v.factor}, judgedAs: v.id, folded: strings.ToLower(name)}
		row.Stream = q.Spec.Stream
		row.Pool = q.Spec.Pool
		if live, known := k.liveAt(i); known {
			row.Load = loadOf(&live)
			s.passed[uid] = passed{live.In, live.In - min(row.Load.Depth, live.In)}
			if totals.Rates != nil {
				row.Load.Rates = s.ratesSince(before, uid)
			}
			totals.add(row.Load)
			row.DeadLetterTrouble, row.StalledSeconds = live.DeadLetterTrouble, live.StalledSeconds
			row.Notices = live.Notices
			row.DataLossEvents, row.Paused = live.DataLoss.unacknowledged(), live.Pause != nil
		} else {
			s.overview.Uncounted++
		}
		s.rows = append(s.rows, row)
	}
	s.overview.QueueCount = len(s.rows)
	return s
}

func loadOf(l *Live) *Load {
	load := &Load{
		Depth: l.Present(), Unsettled: l.Unsettled, Consumers: l.Consumers, OldestAgeSeconds: l.OldestAgeSeconds,
		Bytes: l.Bytes,
	}
	if l.History != nil {
		load.Bytes = max(load.Bytes, l.History.Bytes)
	}
	return load
}

func (l *Load) add(queue *Load) {
	l.Depth += queue.Depth
	l.Bytes += queue.Bytes
	l.Unsettled += queue.Unsettled
	l.Consumers += queue.Consumers
	l.OldestAgeSeconds = max(l.OldestAgeSeconds, queue.OldestAgeSeconds)
	if queue.Rates != nil {
		l.Rates.In += queue.Rates.In
		l.Rates.Out += queue.Rates.Out
	}
}

// ratesSince returns nil if the earlier sample lacks the queue or has higher counts. A new leader's counts may lag.
func (s *sample) ratesSince(before *sample, uid uint64) *Rates {
	was, ok := before.passed[uid]
	now, seconds := s.passed[uid], s.at.Sub(before.at).Seconds()
	if !ok || now.in < was.in || now.out < was.out {
		return nil
	}
	return &Rates{In: float64(now.in-was.in) / seconds, Out: float64(now.out-was.out) / seconds}
}

// addHealth adds the nodes, the health of each row, and the problems. Those of nodes come first, because one such
// problem explains many of groups.
func (s *sample) addHealth(k *census, own Health) {
	status := k.status(func(g *GroupState) int {
		if g.Health == Healthy {
			return 1
		}
		return math.MaxInt // each row has its own problem
	})
	o := &s.overview
	o.Healthy, o.Counts, o.Nodes = status.Healthy && len(own.Alive) == 0, status.Counts, status.Nodes
	o.Problems = []OverviewProblem{}
	for _, p := range slices.Concat(own.Alive, own.Ready) {
		s.addProblem("node/"+k.Facts[0].Name, "not ready", p.Object+": "+p.What+"; "+p.Effect, p.Remedy)
	}
	for i := range status.Nodes {
		s.addNodeProblem(&status.Nodes[i])
	}
	states := make(map[uint64]*GroupState, len(status.Groups))
	for i := range status.Groups {
		g := &status.Groups[i]
		states[g.ID] = g
		if g.Health != Healthy {
			s.addProblem(g.Group, string(g.Health), g.Why, g.Remedy)
		}
	}
	for i := range s.rows {
		row := &s.rows[i]
		row.Health = states[row.judgedAs].Health
		row.Leader = states[row.judgedAs].Leader
		if g := states[row.judgedAs]; row.Pool != "" && g.Health != Healthy {
			row.problems = append(row.problems, OverviewProblem{QueueGroup(row.Name), string(g.Health), g.Why, g.Remedy})
		}
		if row.DeadLetterTrouble != "" {
			s.addProblem(QueueGroup(row.Name), "dead letters wait", row.DeadLetterTrouble, "")
		}
		if row.StalledSeconds > 0 && row.Load.Depth > row.Load.Unsettled { // with no backlog, it may be a long job
			s.addProblem(QueueGroup(row.Name), "stalled", fmt.Sprintf("its consumers have held messages and settled none "+
				"for %v, and others wait", time.Duration(row.StalledSeconds)*time.Second), "look at the queue's holders")
		}
	}
	for _, n := range status.Notices {
		hasRow := !strings.HasPrefix(n.Object, QueueGroup(routing.DelayQueuePrefix))
		if !hasRow || (n.Reason != ReasonDeadLetters && n.Reason != ReasonDataLoss) { // listed above, or in the queue's row
			s.addProblem(n.Object, strings.ToLower(n.State), n.Reason+": "+n.Message, "")
		}
	}
}

func (s *sample) addNodeProblem(m *Member) {
	object := "node/" + m.Metadata.Name
	switch what, remedy := m.Trouble(); {
	case !m.Live.Reached && m.Status.State == control.NodeJoining:
		s.addProblem(object, "joining", "it has not joined yet", "start that node")
	case !m.Live.Reached:
		s.addProblem(object, "unreachable", "it does not answer: "+m.Live.Why, "start that node, or check its network")
	case what != "":
		s.addProblem(object, "disk "+m.Live.Disk.State, what, remedy)
	}
}

// addProblem adds a problem to the overview, and to its queue's row if it has one.
func (s *sample) addProblem(object, state, why, remedy string) {
	p := OverviewProblem{object, state, why, remedy}
	s.overview.addProblem(p)
	name, isQueue := strings.CutPrefix(object, QueueGroup(""))
	i, found := slices.BinarySearchFunc(s.rows, name, func(r sampledRow, name string) int {
		return strings.Compare(r.Name, name)
	})
	if isQueue && found {
		s.rows[i].problems = append(s.rows[i].problems, p)
	}
}

func (o *Overview) addProblem(p OverviewProblem) {
	if o.ProblemCount++; len(o.Problems) < overviewProblemsMax {
		o.Problems = append(o.Problems, p)
	}
}
