//go:build system

package prove

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/fuzz/powercut"
	"weida/fuzz/testbed/tier"
)

// point is a point in the JSON of bench.
type point struct {
	Queues, Bytes           int
	Consume, Shortened      bool
	Broker                  string
	PerSecond, P50Ms, P99Ms float64
	MaxMs                   float64
	Limit                   struct{ Kind, Node, Text string }
	CPUMicros               *struct{} // nil without the nodes' counters
}

func (c *command) points() []point {
	c.t.Helper()
	text := c.end(0)
	c.t.Log(text)
	return decode[struct{ Points []point }](c.t, text).Points
}

func TestBenchSweepsAndCleansUp(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 3, "", 1)
	const others = "weida-bench-mine"
	r.admin("create queue " + others)
	onlyOthers := func(when string) {
		t.Helper()
		if left := r.queues(); !slices.Equal(left, []string{others}) {
			t.Errorf("%s, the cluster has the queues %v", when, left)
		}
	}
	points := r.begin("bench", "bench --queues 3,1 --sizes 256,70KB --consume=both --duration 100ms --warm-up 0 "+
		"--plot rates.svg -o json").points()
	image, err := os.ReadFile(filepath.Join(r.dir, "rates.svg"))
	must(t, err)
	unmeasured := func(p point) bool { return p.PerSecond <= 0 || p.P50Ms <= 0 || p.CPUMicros == nil }
	if len(points) != 8 || slices.ContainsFunc(points, unmeasured) || strings.Count(string(image), "<circle") != 8 {
		t.Errorf("the points are %+v, and the plot is\n%s", points, image)
	}
	bounded := r.begin("bench", "bench --queues 1 --sizes 4KiB --in-flight 16 --duration 1h --max-bytes 8MiB").end(0)
	contains(t, bounded, "--max-bytes has ended passes early", "2 of 3 replicas have flushed")
	onlyOthers("after two runs")

	refused := r.begin("verify", "bench")
	refused.end(3)
	contains(t, refused.said(), "lacks the permission publish, consume and admin on the queues weida-bench-*")

	const endless = "bench --queues 2 --rate 50 --duration 1h"
	killed, interrupted := r.begin("bench", endless), r.begin("bench", endless)
	for len(r.queues()) < 7 {
		time.Sleep(100 * time.Millisecond)
	}
	must(t, killed.Process.Kill())
	killed.end(-1)
	for deadline := time.Now().Add(hang); len(r.queues()) > 4 && time.Now().Before(deadline); {
		r.begin("bench", "bench --clean").end(0)
		time.Sleep(time.Second)
	}
	if left := r.queues(); len(left) != 4 {
		t.Errorf("--clean beside a run has left %v", left)
	}
	must(t, interrupted.Process.Signal(os.Interrupt))
	interrupted.end(1)
	onlyOthers("after Ctrl-C")
}

// limitCPU puts a process into a new control group with a quota of a tenth of a core.
func limitCPU(t *testing.T, pid int) {
	root, quota, value := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", "10000"
	if _, err := os.Stat(filepath.Join(root, quota)); err != nil {
		root, quota, value = "/sys/fs/cgroup", "cpu.max", "10000 100000"
	}
	group, err := os.MkdirTemp(root, "weida-prove") //nolint:usetesting // the directory is the control group
	must(t, err)
	t.Cleanup(func() {
		_ = os.WriteFile(filepath.Join(root, "cgroup.procs"), fmt.Append(nil, pid), 0) // it may have ended
		must(t, os.Remove(group))
	})
	must(t, os.WriteFile(filepath.Join(group, quota), []byte(value), 0))
	must(t, os.WriteFile(filepath.Join(group, "cgroup.procs"), fmt.Append(nil, pid), 0))
}

// keepCoresBusy runs two endless loops for each core until the test ends.
func keepCoresBusy(t *testing.T) {
	for range 2 * runtime.NumCPU() {
		loop := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
		loop.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must(t, loop.Start())
		t.Cleanup(func() { _ = loop.Wait() }) // it was killed
	}
}

func TestBenchNamesAnImposedLimit(t *testing.T) {
	tier.Long(t, tier.Root)
	imposeLimits(t, false)
}

// The counters of a busy host prove only quotas. For any other limit, bench has to say so.
func TestBenchNamesNoWrongLimitOnABusyHost(t *testing.T) {
	tier.Long(t, tier.Root)
	imposeLimits(t, true)
}

func imposeLimits(t *testing.T, busy bool) {
	shape := func(h host, device, rule string) func(*rig, *command) {
		return func(r *rig, _ *command) { h.run(r.t, "tc qdisc add dev "+device+" root "+rule) }
	}
	const narrow = "tbf rate 10mbit burst 16kb latency 20ms"
	for name, c := range map[string]struct {
		fs, flags, kind, node string
		impose                func(*rig, *command)
	}{
		"small-volume": {fs: "ext4", kind: "disk", impose: func(r *rig, _ *command) {
			for _, n := range r.nodes {
				n.disk.Limit(powercut.Limits{Requests: 200, Bytes: 20e6, Latency: time.Millisecond})
			}
		}},
		"cpu-quota":        {kind: "cpu", node: "n2", impose: func(r *rig, _ *command) { limitCPU(r.t, r.nodes[1].Pid()) }},
		"slow-client-link": {kind: "network", impose: func(r *rig, c *command) { shape(r.workstation, "lan", narrow)(r, c) }},
		"slow-node-links": {kind: "network", impose: func(r *rig, c *command) {
			for _, n := range r.nodes {
				shape(n.host, "eth0", narrow)(r, c)
			}
		}},
		"slow-client":   {kind: "client", impose: func(r *rig, c *command) { limitCPU(r.t, c.Process.Pid) }},
		"one-in-flight": {kind: "client", flags: "--in-flight 1", impose: func(*rig, *command) {}},
		"only-busy":     {impose: func(*rig, *command) {}},
		"rate-limit": {kind: "client", impose: func(r *rig, _ *command) {
			r.admin("client limit bench --messages-per-second 100")
		}},
	} {
		if c.kind == "" && !busy {
			continue
		}
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, c.fs, 1)
			if busy {
				keepCoresBusy(t)
			}
			run := r.begin("bench", "bench --queues 1,16 --sizes 256,16KiB --warm-up 1s --duration 2s -o json "+c.flags)
			c.impose(r, run)
			for _, p := range run.points() {
				isRight := p.Limit.Kind == c.kind && (c.node == "" || p.Limit.Node == c.node)
				blamesHost := p.Limit.Kind == "unknown" && strings.Contains(p.Limit.Text, "busy host")
				// The small batches of a slow link can fill the cores, and full cores give long round trips without one.
				namesBoth := c.kind == "network" && strings.HasPrefix(p.Limit.Text, "unknown: a slow network")
				if !isRight && !namesBoth && !(busy && blamesHost) {
					t.Errorf("%d queues, %d B: the limit is %+v, want %s %s", p.Queues, p.Bytes, p.Limit, c.kind, c.node)
				}
			}
		})
	}
}

func TestBenchShowsAPauseInItsLatencies(t *testing.T) {
	tier.Long(t, tier.Root)
	r := newRig(t, 3, "", 1)
	run := r.begin("bench", "bench --queues 3 --rate 3000 --duration 10s -o json")
	time.Sleep(4 * time.Second)
	must(t, r.nodes[0].Freeze())
	must(t, r.nodes[1].Freeze())
	time.Sleep(time.Second)
	must(t, r.nodes[0].Thaw())
	must(t, r.nodes[1].Thaw())
	if p := run.points()[0]; p.MaxMs < 950 || p.P99Ms < 800 || p.P50Ms > p.P99Ms/2 {
		t.Errorf("a pause of 1 s in 10 s gives %+v", p)
	}
}

// Ctrl-C also ends the tee that reads a command's output.
func TestCommandsOutliveTheirReader(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 1, "", 1)
	for _, c := range []struct {
		key, args      string
		queues, status int
	}{
		{"verify", "verify --record run.jsonl", 6, passed},
		{"bench", "bench --queues 2 --rate 50 --duration 1h", 3, 1},
	} {
		tee, pipe, err := os.Pipe()
		must(t, err)
		run := r.prepare(c.key, c.args)
		run.Stdout = pipe
		run.Stderr = pipe
		must(t, errors.Join(run.Start(), pipe.Close()))
		for deadline := time.Now().Add(hang); len(r.queues()) < c.queues && time.Now().Before(deadline); {
			time.Sleep(100 * time.Millisecond)
		}
		if c.key == "verify" {
			r.awaitMessages(r.nodes[0], 100)
		}
		must(t, errors.Join(tee.Close(), run.Process.Signal(os.Interrupt)))
		run.end(c.status)
		if left := r.queues(); len(left) > 0 {
			t.Errorf("%s has left %v", c.key, left)
		}
	}
}

func TestRunsSendNoDeadLettersToAUser(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 1, "", 1)
	r.admin("create queue dead")
	r.admin("create exchange dlx --type fanout")
	r.admin("bind dlx dead")
	must(t, os.WriteFile(filepath.Join(r.dir, "policy.yaml"), []byte(`kind: Definition
metadata: {name: "policy:/:all"}
spec: {type: policy, virtualHost: /, name: all,
  value: '{"pattern":".*","apply-to":"queues","definition":{"max-length":2,"dead-letter-exchange":"dlx"}}'}
`), 0o600))
	r.admin("apply -f policy.yaml --yes")
	for key, args := range map[string]string{
		"bench":  "bench --queues 1 --in-flight 16 --warm-up 0 --duration 100ms",
		"verify": "verify --record run.jsonl --duration 1s",
	} {
		refused := r.begin(key, args)
		refused.end(3)
		contains(t, refused.said(), "to a dead-letter exchange", "use an admin's key")
		r.admin(args)
	}
	dead := decode[struct{ Live struct{ In int } }](t, r.admin("get queue dead -o json")).Live.In
	if left := r.queues(); dead > 0 || len(left) != 1 {
		t.Errorf("the user's queue has got %d messages, and the queues are %v", dead, left)
	}
}
