//go:build full

package sweep

import (
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
)

var weidaAndRival = []cluster.Broker{{Name: "w"}, {Name: "n", Product: cluster.JetStream}}

// The brokers alternate, and the largest point has one pass.
func TestSchedule(t *testing.T) {
	var got []string
	for _, s := range schedule([]Workload{{Queues: 10_000}, {Queues: queuesMax}}, weidaAndRival, 2) {
		got = append(got, fmt.Sprint(s.broker.Name, s.Queues))
	}
	if want := strings.Fields("w10000 n10000 n10000 w10000 n100000 w100000"); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// invent runs a sweep of 1, 16 and 128 queues, whose passes fail with the errors of fail.
func invent(fail func(step) error) (document, error) {
	o := &Bench{brokers: weidaAndRival, points: []Workload{{1, 256, false}, {16, 256, false}, {128, 256, false}}}
	err := o.runSteps(schedule(o.points, o.brokers, 3), func(string) {}, func(s step) (cluster.Pass, error) {
		return cluster.Pass{PerSecond: 1000, Drift: map[int]float64{1: 1.3, 16: 0.9, 128: 0.8}[s.Queues]}, fail(s)
	})
	return document{&report.Report{Commit: "<a & b>"}, &o.result}, err
}

func TestSlowRivalLeavesTheSweep(t *testing.T) {
	d, err := invent(func(s step) error {
		if s.isRival() && s.Queues >= 16 {
			return cluster.ErrNotReady
		}
		return nil
	})
	if want := []limit{{"n", 16, cluster.ErrNotReady.Error()}}; err != nil || !slices.Equal(d.Sweep.Limits, want) {
		t.Errorf("the limits are %v: %v", d.Sweep.Limits, err)
	}
	var image struct {
		Marks []struct{} `xml:"g>circle"`
	}
	if err := xml.Unmarshal(d.svg(), &image); err != nil || len(image.Marks) != 4 {
		t.Errorf("%d marks, want 4: %v", len(image.Marks), err)
	}
	if svg := string(d.svg()); strings.Count(svg, `<path class="limit"`) != 1 || !strings.Contains(svg, "A cross marks") {
		t.Errorf("the plot does not show the limit:\n%s", svg)
	}
}

// A rival gets a second attempt. A failure of weida ends the sweep, which keeps its points.
func TestFailures(t *testing.T) {
	failure, rivalPasses := errors.New("a pass has failed"), 0
	d, err := invent(func(s step) error {
		if s.isRival() {
			rivalPasses++
		}
		if s.Queues == 128 || (s.isRival() && rivalPasses == 1) {
			return failure
		}
		return nil
	})
	if s := d.Sweep; !errors.Is(err, failure) || len(s.Repeated) != 1 || len(s.Points) != 2 || len(s.Points[0].Rows) != 2 {
		t.Errorf("%+v: %v", s, err)
	}
}

func TestReportMarksRatesThatDrift(t *testing.T) {
	d, err := invent(func(step) error { return nil })
	var text strings.Builder
	if err := errors.Join(err, d.WriteText(&text)); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(text.String()) {
		if strings.Contains(line, "256 B") && strings.Contains(line, "1000*") == strings.HasPrefix(line, "16 ") {
			t.Errorf("the report says %q", line)
		}
	}
}
