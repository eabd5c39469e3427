package activity

import (
	"slices"
	"testing"
	"time"

	"weida/broker/api/status"
)

var start = time.Unix(1_000_000, 0)

func at(step int) time.Time { return start.Add(time.Duration(step) * Step) }

func TestRecorderKeepsAnHourAndBoundsItsMemory(t *testing.T) {
	var r Recorder
	queues := make(map[uint64]Counts)
	for uid := range uint64(400) {
		queues[uid] = Counts{In: 1, Depth: 1}
	}
	const hour = int(kept / Step)
	for step := range hour + 10 {
		r.Record(at(step), 0, queues, Dormant{}, nil)
	}
	all, one := r.Points(status.ActivityQuery{All: true}), r.Points(status.ActivityQuery{Queues: []uint64{7}})
	if len(all) != hour+1 || all[0].Depth != 400 || len(one) != loadsMax/400 || one[0].Depth != 1 {
		t.Errorf("there are %d points of all queues, and %d of one", len(all), len(one))
	}
	r.Record(at(0), 0, queues, Dormant{}, nil)
	if points := r.Points(status.ActivityQuery{All: true}); len(points) != 0 {
		t.Errorf("%d points are left after the clock was set back", len(points))
	}
}

func TestMergeLeavesOutTimesThatANodeHasSkipped(t *testing.T) {
	points := func(steps ...int) (list []status.ActivityPoint) {
		for _, step := range steps {
			list = append(list, status.ActivityPoint{At: at(step).UnixMilli(), Depth: 1})
		}
		return list
	}
	a := Merge(map[string][]status.ActivityPoint{
		"n1": points(0, 1, 2, 3, 4, 5), "n2": points(0, 2, 3, 4), "restarted": points(4, 5), "down": nil,
	}, at(5))
	var depths []uint64
	for _, p := range a.Points {
		depths = append(depths, p.Depth)
	}
	if !slices.Equal(depths, []uint64{2, 2, 2, 3}) || !slices.Equal(a.Incomplete, []string{"down", "restarted"}) ||
		a.Points[0].AgeSeconds != 25 {
		t.Errorf("got %+v", a)
	}
}

// The queue closes with 5 messages. It opens, gets 2 more, and closes again.
func TestDormantQueuesKeepTheirDepth(t *testing.T) {
	var r Recorder
	for step, depth := range []uint64{5, 5, 5, 5, 7, 7} {
		k := Counts{In: depth, Depth: depth}
		if step < 2 || step == 4 {
			r.Record(at(step), 0, map[uint64]Counts{7: k}, Dormant{}, nil)
		} else {
			r.Record(at(step), 0, nil, Dormant{1, depth, func(uid uint64) (Counts, bool) { return k, uid == 7 }}, nil)
		}
	}
	for _, q := range []status.ActivityQuery{{All: true}, {Queues: []uint64{7}}} {
		var depths []uint64
		var in float64
		for _, p := range r.Points(q) {
			depths = append(depths, p.Depth)
			in += p.Rates.In * Step.Seconds()
		}
		if !slices.Equal(depths, []uint64{5, 5, 5, 7, 7}) || in != 2 {
			t.Errorf("%+v: the depths are %v, and %v messages have entered", q, depths, in)
		}
	}
}
