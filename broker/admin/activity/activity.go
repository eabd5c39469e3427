// Package activity keeps the recent load of the queues that a node leads, so that charts are filled when they open. It
// also notices a queue whose consumers hold messages and settle none.
package activity

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/broker/api/status"
)

const (
	// Step is the time between two samples. All nodes take them at its multiples, so that their points add up.
	Step = 5 * time.Second
	// StalledAfter is how long consumers may hold messages without a settle before the queue counts as stalled.
	StalledAfter = time.Minute

	kept = time.Hour
	// loadsMax limits the loads of single queues in all samples, which take 48 bytes each. Beyond it, the oldest samples
	// keep only their totals.
	loadsMax = 200_000
)

// Counts are those of one queue.
type Counts struct {
	In, Depth, Unsettled uint64
	Settled              uint64 // changes with every settle
}

// load is a queue's part of a sample. in and out count the messages since the sample before.
type load struct {
	uid, depth, unsettled, in, out uint64
	dormantDepth                   uint64 // in the sample before, if the queue was dormant then
}

func (l *load) add(other load) {
	l.depth, l.unsettled = l.depth+other.depth, l.unsettled+other.unsettled
	l.in, l.out = l.in+other.in, l.out+other.out
}

type sample struct {
	at               time.Time
	seconds          float64 // since the sample before
	total            load
	counted, serving uint64 // as in status.ActivityPoint
	queues           []load // by uid; without those that are dormant, or empty and idle
	trimmed          bool   // queues has been dropped
	latency          map[string]status.Histogram
}

// tracked is a queue's counts in the latest sample.
type tracked struct {
	Counts
	progress time.Time // when it last had a settle, or no unsettled message
}

// Recorder holds the samples of one node. The zero value is ready, and it is safe for concurrent use.
type Recorder struct {
	mu      sync.Mutex
	at      time.Time // of the latest sample
	queues  map[uint64]tracked
	dormant Dormant
	latency map[string]status.Histogram
	samples []sample // the oldest first
	loads   int      // in all samples
}

// Record adds a sample of the open queues that the node leads, by uid, of its dormant ones, and of its histograms of
// latency since its start. serving is the number of queues that all nodes together should have.
func (r *Recorder) Record(
	at time.Time, serving uint64, queues map[uint64]Counts, dormant Dormant, latency map[string]status.Histogram,
) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := sample{at: at, seconds: at.Sub(r.at).Seconds(), latency: increase(r.latency, latency)}
	s.total.depth = dormant.Depth
	s.counted = uint64(len(queues)) + dormant.Queues
	s.serving = serving
	now := make(map[uint64]tracked, len(queues))
	for uid, k := range queues {
		l, progress := load{uid: uid, depth: k.Depth, unsettled: k.Unsettled}, at
		was, ok := r.queues[uid]
		if !ok {
			was.Counts, ok = r.dormant.counts(uid)
			l.dormantDepth = was.Depth
		}
		if ok && k.In >= was.In && k.In-k.Depth >= was.In-was.Depth {
			l.in, l.out = k.In-was.In, k.In-k.Depth-(was.In-was.Depth)
			if was.Unsettled > 0 && k.Settled == was.Settled {
				progress = was.progress
			}
		}
		if now[uid] = (tracked{k, progress}); l != (load{uid: uid}) {
			s.total.add(l)
			s.queues = append(s.queues, l)
		}
	}
	slices.SortFunc(s.queues, func(a, b load) int { return cmp.Compare(a.uid, b.uid) })
	if !r.at.IsZero() && s.seconds > 0 {
		r.samples, r.loads = append(r.samples, s), r.loads+len(s.queues)
	} else {
		r.samples, r.loads = nil, 0 // this is the first sample, or the clock was set back
	}
	r.at, r.queues, r.latency = at, now, latency
	r.dormant = dormant
	r.trim()
}

func (r *Recorder) trim() {
	for len(r.samples) > 0 && r.at.Sub(r.samples[0].at) > kept {
		r.loads -= len(r.samples[0].queues)
		r.samples[0], r.samples = sample{}, r.samples[1:]
	}
	for i := 0; r.loads > loadsMax; i++ {
		r.loads -= len(r.samples[i].queues)
		r.samples[i].queues, r.samples[i].trimmed = nil, true
	}
}

// increase returns what each histogram has gained. It leaves out those that have gained nothing.
func increase(before, after map[string]status.Histogram) (gained map[string]status.Histogram) {
	for level, h := range after {
		was := before[level]
		if h.Count <= was.Count {
			continue
		}
		h.Count, h.Sum, h.Counts = h.Count-was.Count, h.Sum-was.Sum, slices.Clone(h.Counts)
		for i, n := range was.Counts {
			h.Counts[i] -= min(n, h.Counts[i])
		}
		if gained == nil {
			gained = make(map[string]status.Histogram)
		}
		gained[level] = h
	}
	return gained
}

// Stalled returns for how long a queue with these counts has held messages without a settle, or 0 if that is less than
// StalledAfter.
func (r *Recorder) Stalled(uid uint64, k Counts) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	was, ok := r.queues[uid]
	if held := r.at.Sub(was.progress); ok && k.Unsettled > 0 && k.Settled == was.Settled && held >= StalledAfter {
		return held
	}
	return 0
}

// Points returns the sums of the selected queues, the oldest first. The caller must not change their histograms.
func (r *Recorder) Points(q status.ActivityQuery) (points []status.ActivityPoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// A sample has no load for a dormant queue. Going back in time, such a queue keeps its depth until it has one.
	depths, allDepths := make(map[uint64]uint64, len(q.Queues)), uint64(0)
	for _, uid := range q.Queues {
		k, _ := r.dormant.counts(uid)
		depths[uid] = k.Depth
		allDepths += k.Depth
	}
	for _, s := range slices.Backward(r.samples) {
		if !q.All {
			if s.trimmed {
				break
			}
			s.total = load{depth: allDepths}
			s.latency = nil
			for _, l := range s.queues {
				if depth, selected := depths[l.uid]; selected {
					s.total.add(l)
					s.total.depth -= depth
					depths[l.uid] = l.dormantDepth
					allDepths += l.dormantDepth - depth
				}
			}
		}
		if len(q.Queues) == 1 && s.total != (load{}) { // this node has had the queue, so no other matters
			s.counted = s.serving
		}
		points = append(points, status.ActivityPoint{
			At: s.at.UnixMilli(), Depth: s.total.depth, Unsettled: s.total.unsettled, Latency: s.latency,
			Counted: s.counted, Serving: s.serving,
			Rates: status.Rates{In: float64(s.total.in) / s.seconds, Out: float64(s.total.out) / s.seconds},
		})
	}
	slices.Reverse(points)
	return points
}

// Merge adds up the points of the nodes, which are given by name. A node without points does not count. Of the others,
// it leaves out each time that one has skipped or not reached yet, because the sum would be too low.
func Merge(nodes map[string][]status.ActivityPoint, now time.Time) status.Activity {
	sums, counts := make(map[int64]status.ActivityPoint), make(map[int64]int)
	for _, points := range nodes {
		for _, p := range points {
			sums[p.At] = sum(sums[p.At], p)
			counts[p.At]++
		}
	}
	a := status.Activity{Points: []status.ActivityPoint{}, Incomplete: []string{}}
	for _, at := range slices.Sorted(maps.Keys(sums)) {
		running := 0
		for _, points := range nodes {
			if len(points) > 0 && points[0].At <= at {
				running++
			}
		}
		if p := sums[at]; counts[at] == running {
			p.At, p.AgeSeconds = at, max(now.Sub(time.UnixMilli(at)).Seconds(), 0)
			a.Points = append(a.Points, p)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		points := nodes[name]
		if len(a.Points) > 0 && (len(points) == 0 || points[0].At > a.Points[0].At+2*Step.Milliseconds()) {
			a.Incomplete = append(a.Incomplete, name)
		}
	}
	return a
}

// sum may change the histograms of a, and not those of b.
func sum(a, b status.ActivityPoint) status.ActivityPoint {
	a.Depth, a.Unsettled = a.Depth+b.Depth, a.Unsettled+b.Unsettled
	a.Counted += b.Counted
	a.Serving = max(a.Serving, b.Serving)
	a.Rates = status.Rates{In: a.Rates.In + b.Rates.In, Out: a.Rates.Out + b.Rates.Out}
	for level, h := range b.Latency {
		if a.Latency == nil {
			a.Latency = make(map[string]status.Histogram)
		}
		was := a.Latency[level]
		h.Count, h.Sum, h.Counts = h.Count+was.Count, h.Sum+was.Sum, slices.Clone(h.Counts)
		for i := range min(len(h.Counts), len(was.Counts)) {
			h.Counts[i] += was.Counts[i]
		}
		a.Latency[level] = h
	}
	return a
}
