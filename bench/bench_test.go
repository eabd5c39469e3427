//go:build full

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/bench/internal/scenario"
	"weida/bench/internal/sweep"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// execute runs a command line, and returns its standard output.
func execute(t *testing.T, args string) (string, error) {
	c := newRoot()
	var out bytes.Buffer
	c.SetArgs(strings.Fields(args))
	c.SetOut(&out)
	c.SetErr(io.Discard)
	err := c.ExecuteContext(t.Context())
	return out.String(), err
}

// output is what -o json prints.
type output struct {
	report.Report
	Sweep sweep.Result
}

// measured runs a benchmark with real processes and a real disk. It checks that no files remain.
func measured(t *testing.T, args string) (o output) {
	t.Helper()
	dir := t.TempDir()
	out, err := execute(t, args+" -o json --dir "+dir)
	if errors.Is(err, runner.ErrInMemory) {
		t.Skip("the benchmark needs a disk: ", err)
	}
	if err := errors.Join(err, json.Unmarshal([]byte(out), &o)); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files remain: %v, %v", left, err)
	}
	if o.After.P50 == 0 || o.After.Rate == 0 {
		t.Error("the disk was not probed afterwards")
	}
	return o
}

func buildWeida(t *testing.T) string {
	t.Helper()
	bin, err := testbed.Build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

// TestScenarios runs each scenario at a small size. Its own checks fail the run, and some figures must be positive.
func TestScenarios(t *testing.T) {
	tier.System(t)
	small := map[string][]string{
		"scale --queues 3 --rest 1ms": {"3 queues: created: RSS", "3 queues: created: disk of a node"},
		"coldstart --queues 3 --rest 100ms --busy 2": {
			"3 queues: creation up to 3", "3 queues: start: the cluster is healthy", "3 queues: 2 of them are busy",
			"3 queues: after the start: first message, p50", "3 queues: death: all queues have leaders",
			"3 queues: return: the cluster is healthy",
		},
		"failover --faults kill --warm-up 50ms":         {"1 queue: pause after kill"},
		"neighbours --scale 0.01 --duration 100ms":      {"flood: p99 in the pool", "large: p99 in a group of its own"},
		"resting --scale 0.002":                         {"largest size of the log"},
		"backlog --queues 5 --messages 1000 --rest 1ms": {"5 queues: restarted: RSS"},
		"catchup --messages 2000":                       {"the follower has caught up"},
		"delayed --messages 1000 --rest 1ms":            {"restarted: RSS"},
		"keys --keys 1000 --rest 1ms":                   {"restarted: RSS"},
		"connections --connections 3 --rest 1ms":        {"connected: RSS"},
		"traffic --scale 0.02": {
			"weida: confirm-each", "weida: publishers-500", "weida: bodies-100KB", "weida: prefetch-1", "weida: workers-50",
			"weida: backlog", "weida: steady-p99", "weida: rpc", "weida: rpc-new-queue",
		},
		"volume --volume-requests 0 --workloads spread-200x500 --duration 100ms --warm-up 0": {"weida: spread-200x500: p99"},
	}
	if len(small) != len(scenario.All()) {
		t.Errorf("%d of %d scenarios have a small run", len(small), len(scenario.All()))
	}
	bin := buildWeida(t)
	for args, figures := range small {
		t.Run(strings.Fields(args)[0], func(t *testing.T) {
			t.Parallel()
			o := measured(t, args+" --runs 1 --weida "+bin)
			for _, what := range figures {
				if !slices.ContainsFunc(o.Figures, func(f report.Figure) bool { return f.What == what && f.Median > 0 }) {
					t.Errorf("%q is not among the positive figures of %+v", what, o.Figures)
				}
			}
		})
	}
}

// TestSweep runs one pass of each kind of weida on real nodes, and reads its saved report again.
func TestSweep(t *testing.T) {
	tier.System(t)
	bin, files := buildWeida(t), t.TempDir()
	other, saved := filepath.Join(files, "other"), filepath.Join(files, "sweep.json")
	if err := os.Symlink(bin, other); err != nil {
		t.Fatal(err)
	}
	o := measured(t, "sweep --runs 1 --duration 100ms --warm-up 0 --queues 3 --in-flight 2 --consume --written --amqp "+
		"--weida "+bin+" --rival "+other+" --save "+saved+" --plot "+saved+".svg")
	p := o.Sweep.Points[0]
	var brokers []string
	for _, row := range p.Rows {
		if row.Rate.Median > 0 && row.RSS > 0 {
			brokers = append(brokers, row.Broker)
		}
	}
	want := sweep.Workload{Queues: 3, Bytes: 256, Consume: true}
	if p.Workload != want || p.InFlight != 2 || strings.Join(brokers, " ") != "weida weida-written weida-amqp other" {
		t.Errorf("%+v", p)
	}
	again, err := execute(t, "sweep -o json --from "+saved+" --plot "+saved+".again")
	if err != nil || again != readFile(t, saved) || readFile(t, saved+".svg") != readFile(t, saved+".again") {
		t.Errorf("%v; the saved report has another plot, or reads\n%s", err, again)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestGraphOfTheManualIsThatOfItsReport(t *testing.T) {
	plot := filepath.Join(t.TempDir(), "sweep.svg")
	if _, err := execute(t, "sweep --from ../docs/sweep.json --plot "+plot); err != nil {
		t.Fatal(err)
	}
	if readFile(t, plot) != readFile(t, "../docs/sweep.svg") {
		t.Error("run: go run ./bench sweep --from docs/sweep.json --plot docs/sweep.svg")
	}
}

func TestFlagsAreChecked(t *testing.T) {
	t.Setenv("WEIDA_RABBITMQ", t.TempDir())
	for args, want := range map[string]string{
		"sweep --queues 0":                             "want positive numbers",
		"sweep --queues 100001":                        "want at most 100000",
		"sweep --sizes 1M":                             "ambiguous",
		"sweep --sizes 0":                              "want 1 B to 8 MiB",
		"sweep --sizes 9MiB":                           "want 1 B to 8 MiB",
		"sweep --in-flight -1":                         "want at least 0",
		"sweep --consume=some":                         "want true, false or both",
		"sweep --rival rabbitmq":                       "micromamba create",
		"sweep --rival rabbitmq-tls":                   "micromamba create",
		"sweep --runs 0":                               "want at least 1",
		"sweep --duration 0s":                          "want a positive time",
		"sweep --duration 50ms":                        "want at least 100ms",
		"sweep --rival other":                          "the path of a weida binary",
		"sweep --rival ./absent":                       "no such file",
		"sweep --rival nats,nats-always":               "two brokers",
		"sweep --plot absent/sweep.svg":                "cannot write",
		"sweep --save .":                               "is a directory",
		"sweep --from main.go":                         "not a report",
		"sweep --from sweep.json --runs 2":             "--runs has no effect",
		"failover --runs 0":                            "want at least 1",
		"failover --faults none":                       "want some of",
		"keys --rest 0s":                               "want a positive time",
		"traffic --scale 0":                            "want a positive number",
		"volume --volume-fs btrfs":                     "want ext4 or xfs",
		"volume --volume-requests -1":                  "must not be negative",
		"volume --volume-requests 0 --volume-mount ro": "has no effect",
		"volume --workloads none":                      "want some of",
		"volume --rival nats":                          "want brokers that speak AMQP",
	} {
		if _, err := execute(t, args); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestSummarize(t *testing.T) {
	for _, c := range []struct {
		in   []float64
		want report.Sample
	}{
		{[]float64{3}, report.Sample{Median: 3, Min: 3, Max: 3, N: 1}},
		{[]float64{9, 1, 5}, report.Sample{Median: 5, Min: 1, Max: 9, N: 3}},
		{[]float64{4, 1, 2, 9}, report.Sample{Median: 3, Min: 1, Max: 9, N: 4}},
	} {
		var r report.Report
		for _, value := range c.in {
			r.Add("time", value, "s")
		}
		if len(r.Figures) != 1 || r.Figures[0].Sample != c.want {
			t.Errorf("%v: %v, want %v", c.in, r.Figures, c.want)
		}
	}
}
