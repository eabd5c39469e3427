//go:build system

package prove

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/fuzz/powercut"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/internal/lists"
)

// The exit statuses of the verdicts.
const passed, inconclusive, failed = 0, 4, 10

// report is the JSON of verify.
type report struct {
	Verdict          string
	Faults           []struct{ Kind, Node string }
	Levels           []level
	LostFlushed      []struct{ Node, What string }
	FlushesNotTested []string
	Unchecked        []string
	KeptQueues       string
	PoolsNotTested   string
}

type level struct {
	Level                                                            string
	Confirmed, Lost, LostAllowed, Repeated, RepeatedAllowed, Damaged int
}

func (r report) sum(count func(level) int) int { return lists.Sum(r.Levels, count) }

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	must(t, json.Unmarshal([]byte(text), &v))
	return v
}

// verify starts a run that lasts until it is interrupted.
func (r *rig) verify(flags string) *command {
	key := "verify"
	if r.pools {
		key = "cluster/admin"
	}
	c := r.begin(key, "verify --record run.jsonl --timeout 1m "+flags)
	c.await("now kill nodes")
	if leftOut := strings.Contains(c.said(), "leaves pools out"); leftOut == r.pools {
		r.t.Errorf("with the key %s, the run says:\n%s", key, c.said())
	}
	return c
}

// interrupt ends the load as Ctrl-C does, and returns the report.
func (c *command) interrupt(status int) report {
	c.t.Helper()
	must(c.t, c.Process.Signal(os.Interrupt))
	text := c.end(status)
	c.t.Log(text)
	return decode[report](c.t, text)
}

// awaitMessages waits until some more messages have been confirmed on a node's own queue.
func (r *rig) awaitMessages(n *node, more int) {
	r.t.Helper()
	queue := lists.First(r.queues(), func(name string) bool { return strings.HasSuffix(name, "-node-"+n.name) })
	stored := func() int {
		return decode[struct{ Live struct{ In int } }](r.t, r.admin("get queue -o json "+queue)).Live.In
	}
	for want, deadline := stored()+more, time.Now().Add(hang); stored() < want; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			r.t.Fatalf("%s has got no %d messages", queue, more)
		}
	}
}

// Each run has a power cut, a kill and a partition, in any order. The next fault may come before the cluster has
// recovered from the last.
func TestVerifyRaisesNoFalseAlarm(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	t.Parallel()
	runs := 1
	if tier.IsLong() {
		runs = 50
	}
	if n, err := strconv.Atoi(os.Getenv("WEIDA_RUNS")); err == nil {
		runs = n
	}
	for i := range uint64(runs) {
		seed := testseed.First(t) + i
		fs, nodes := []string{"ext4", "xfs"}[seed%2], 3
		if seed%5 == 0 {
			nodes = 1
		}
		t.Run(fmt.Sprintf("%s-%d-%d", fs, nodes, seed), func(t *testing.T) {
			t.Parallel()
			r := newRig(t, nodes, fs, seed)
			r.pools = seed%3 != 0
			runFaults(r, rand.New(rand.NewPCG(seed, 1)))
		})
	}
}

func runFaults(r *rig, rng *rand.Rand) {
	flags := []string{"--rate 200", "--rate 200", "--rate 200", "--rate 20 --size 70KB"}[rng.IntN(4)]
	pause := func(most time.Duration) { time.Sleep(time.Duration(rng.Int64N(int64(most)))) }
	c, cut := r.verify("-o json "+flags), make(map[string]bool)
	for _, n := range r.nodes {
		r.awaitMessages(n, 10)
	}
	var tested []*node
	for i, fault := range rng.Perm(3) {
		hit := lists.Map(rng.Perm(len(r.nodes))[:1+rng.IntN(len(r.nodes))], func(i int) *node { return r.nodes[i] })
		switch fault {
		case 0:
			r.cutPower(powercut.Keep(rng.IntN(2)), hit...)
			for _, n := range hit {
				cut[n.name] = true
			}
		case 1:
			r.kill(hit...)
		case 2:
			r.workstation.run(r.t, fmt.Sprintf("ip link set %s nomaster; sleep 3; ip link set %[1]s master lan", hit[0].name))
			hit = nil
		}
		pause(time.Second)
		r.start(hit...)
		if i == 0 && fault == 0 { // a later cut may meet a node that is not under load yet
			tested = hit
			for _, n := range hit {
				c.await("seen: power cut of " + n.name)
			}
		}
		pause(3 * time.Second)
	}
	got := c.interrupt(passed)
	for _, n := range r.nodes {
		counts := !slices.Contains(got.FlushesNotTested, n.name)
		if (counts && !cut[n.name]) || (!counts && slices.Contains(tested, n)) {
			r.t.Errorf("%s has lost power: %t; flushes count as not tested on %v", n.name, cut[n.name], got.FlushesNotTested)
		}
	}
	if left := r.queues(); got.Verdict != "passed" || len(left) > 0 {
		r.t.Errorf("the verdict is %s, and the queues %v are left", got.Verdict, left)
	}
	if pools := r.admin("get pools"); strings.Contains(pools, "weida-verify") || (got.PoolsNotTested == "") != r.pools {
		r.t.Errorf("the report says %q about pools, and these are left:\n%s", got.PoolsNotTested, pools)
	}
}

func TestVerifyFindsADiskThatIgnoresFlushes(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	t.Parallel()
	for name, c := range map[string]struct {
		nodes int
		fs    string
		early bool // the disk ignores flushes before the queues exist, so one of three nodes may leave the cluster
	}{
		"single": {1, "ext4", false}, "single-early": {1, "xfs", true},
		"one-of-three": {3, "xfs", false}, "one-of-three-early": {3, "ext4", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, c.nodes, c.fs, 1)
			r.pools = !c.early
			liar := r.nodes[c.nodes-1]
			if c.early {
				liar.disk.Lie()
			}
			run := r.verify("-o json")
			r.awaitMessages(liar, 20)
			liar.disk.Lie()
			r.awaitMessages(liar, 20)
			r.cutPower(powercut.Nothing, liar)
			r.start(liar)
			got := run.interrupt(failed)
			if len(got.LostFlushed) != 1 || got.LostFlushed[0].Node != liar.name || got.KeptQueues == "" {
				t.Errorf("the report names %v, and keeps the queues %q", got.LostFlushed, got.KeptQueues)
			}
			for _, l := range got.Levels {
				if l.Level == "stored:flushed" && len(got.Unchecked) > 0 && c.nodes > 1 && c.early {
					continue // the node has left, so its own queue cannot be read
				}
				if lost := l.Lost > l.LostAllowed; lost != (l.Level == "stored:flushed") {
					t.Errorf("%s has %d losses, of which %d are allowed", l.Level, l.Lost, l.LostAllowed)
				}
			}
		})
	}
}

func TestVerifyFindsWhatIsPlanted(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	for name, plant := range map[string]struct {
		remove, publish, change, pooled bool
		want                            level
	}{
		"loss":        {remove: true, want: level{Lost: 1}},
		"pooled-loss": {remove: true, pooled: true, want: level{Lost: 1}},
		"double":      {publish: true, want: level{Repeated: 1}},
		"wrong-body":  {remove: true, publish: true, change: true, want: level{Damaged: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, 1, "", 1)
			r.pools = plant.pooled
			run := r.verify("-o json")
			r.awaitMessages(r.nodes[0], 20)
			suffix := "flushed-kept"
			if plant.pooled {
				suffix += "-pooled"
			}
			queue := lists.First(r.queues(), func(name string) bool { return strings.HasSuffix(name, suffix) })
			body := decode[struct{ Body []byte }](t, r.admin("peek --count 1 -o json "+queue)).Body
			if plant.change {
				body[len(body)-1]++
			}
			if plant.remove {
				r.admin("remove --offset 0 --yes " + queue)
			}
			if plant.publish {
				must(t, os.WriteFile(filepath.Join(r.dir, "body"), body, 0o600))
				r.admin("pub --file body " + queue)
			}
			got := run.interrupt(failed)
			found := level{
				Lost:     got.sum(func(l level) int { return l.Lost - l.LostAllowed }),
				Repeated: got.sum(func(l level) int { return l.Repeated - l.RepeatedAllowed }),
				Damaged:  got.sum(func(l level) int { return l.Damaged }),
			}
			if found != plant.want || len(got.LostFlushed) > 0 || !slices.Contains(r.queues(), queue) {
				t.Errorf("found %+v, want %+v, no node and the queue", found, plant.want)
			}
			contains(t, r.begin("verify", "verify --check --record run.jsonl").end(failed), "are kept", "verdict: failed")
			if plant.pooled {
				r.checkCleaningOfPools()
			}
		})
	}
}

// checkCleaningOfPools removes the queues of a failed run with a key that may delete no pool, and then the pools.
func (r *rig) checkCleaningOfPools() {
	for _, key := range []string{"verify", "cluster/admin"} {
		contains(r.t, r.admin("get pools"), "-flushed-pool", "-written-pool")
		r.begin(key, "verify --clean").end(0)
	}
	if left := r.admin("get pools") + r.admin("get queues"); strings.Contains(left, "weida-verify") {
		r.t.Errorf("--clean has left:\n%s", left)
	}
}

func TestVerifyNamesANodeWithADamagedBody(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 1, "", 1)
	run := r.verify("-o json")
	r.awaitMessages(r.nodes[0], 100)
	segments, err := filepath.Glob(filepath.Join(r.nodes[0].data, "groups", "*", "*.seg"))
	must(t, err)
	for _, path := range segments {
		data, err := os.ReadFile(path)
		must(t, err)
		if at := bytes.Index(data, []byte("flushed-kept producer verify seq 3 ")); at >= 0 {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			must(t, err)
			_, err = f.WriteAt([]byte("wrong"), int64(at))
			must(t, errors.Join(err, f.Close()))
		}
	}
	if got := run.interrupt(failed); len(got.LostFlushed) != 1 || got.sum(func(l level) int { return l.Damaged }) != 1 {
		t.Errorf("the report names %v, and counts %+v", got.LostFlushed, got.Levels)
	}
}

func TestHangupEndsAsCtrlCDoes(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 1, "", 1)
	verify := r.verify("")
	r.awaitMessages(r.nodes[0], 20)
	before := len(r.queues())
	bench := r.begin("bench", "bench --queues 1 --rate 50 --duration 1h")
	for len(r.queues()) < before+2 {
		time.Sleep(100 * time.Millisecond)
	}
	must(t, errors.Join(verify.Process.Signal(syscall.SIGHUP), bench.Process.Signal(syscall.SIGHUP)))
	verify.end(passed)
	bench.end(1)
	if left := r.queues(); len(left) > 0 {
		t.Errorf("the queues %v are left", left)
	}
}

func TestVerifyEndsWhenItsKeyIsRevoked(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 1, "", 1)
	run := r.verify("")
	r.awaitMessages(r.nodes[0], 20)
	r.admin("client revoke verify --yes")
	run.end(inconclusive)
	contains(t, run.said(), "with a key that the cluster accepts")
	contains(t, r.admin("verify --check --record run.jsonl"), "faults seen: none", "verdict: passed")
}

func TestVerifyBlamesNoReplacedNode(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 3, "", 1)
	r.admin("node drain n3")
	r.begin("verify", "verify --record never.jsonl").end(3)
	r.admin("node undrain n3")
	run := r.verify("-o json")
	r.awaitMessages(r.nodes[2], 20)
	r.kill(r.nodes[2])
	r.admin("node replace n3 --out new --force")
	next := r.nodes[2]
	next.Args = []string{weida, "serve", "--config", filepath.Join(r.dir, "new", "n3", "node.yaml")}
	r.start(next)
	r.awaitMessages(r.nodes[0], 100)
	if got := run.interrupt(inconclusive); len(got.LostFlushed) > 0 || len(got.Unchecked) != 1 {
		t.Errorf("the report names %v, and has not checked %q", got.LostFlushed, got.Unchecked)
	}
}

var scratchPrefix = regexp.MustCompile(`weida-verify-\d+-\d+-\w+-`)

// The machine of the run loses power together with a node, which comes back only after the first check.
func TestCheckAfterTheRunHasDied(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 3, "", 1)
	run := r.verify("")
	r.awaitMessages(r.nodes[0], 100)
	alive := r.begin("verify", "verify --check --record run.jsonl")
	alive.end(1)
	contains(t, alive.said(), "still goes on")
	must(t, run.Process.Kill())
	run.end(-1)
	r.kill(r.nodes[2])

	record, err := os.ReadFile(filepath.Join(r.dir, "run.jsonl"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(r.dir, "run.jsonl"), append(slices.Clone(record), "{\"t\":1\x00\x00"...), 0o600))
	contains(t, r.begin("verify", "verify --check --record run.jsonl --timeout 1s").end(inconclusive),
		"node n3 has not come back", "are kept", "verdict: inconclusive")
	r.start(r.nodes[2])

	must(t, os.WriteFile(filepath.Join(r.dir, "half.jsonl"), record[:len(record)/2], 0o600))
	contains(t, r.begin("verify", "verify --check --record half.jsonl").end(inconclusive), "the record was cut")
	must(t, os.WriteFile(filepath.Join(r.dir, "twice.jsonl"), slices.Concat(record, record), 0o600))
	r.begin("verify", "verify --check --record twice.jsonl").end(1)
	must(t, os.WriteFile(filepath.Join(r.dir, "late.jsonl"), record, 0o600))
	record[len(record)/2] ^= 1
	must(t, os.WriteFile(filepath.Join(r.dir, "damaged.jsonl"), record, 0o600))
	damaged := r.begin("verify", "verify --check --record damaged.jsonl")
	damaged.end(1)
	contains(t, damaged.said(), "it is damaged after byte")

	text := r.begin("verify", "verify --check --record run.jsonl").end(passed)
	contains(t, text, "1 kill (n3)", "No node lost power, so flushes were not tested.", "verdict: passed")
	if !regexp.MustCompile(`replicated:3:flushed +[1-9]\d* +0 `).MatchString(text) || len(r.queues()) > 0 {
		t.Errorf("the queues %v are left after:\n%s", r.queues(), text)
	}
	r.admin("create queue " + scratchPrefix.FindString(string(record)) + "run") // as if the cleanup had been killed
	r.begin("verify", "verify --check --record run.jsonl").end(passed)
	if left := r.queues(); len(left) > 0 {
		t.Errorf("the check of a finished record has left %v", left)
	}
	late := r.begin("verify", "verify --check --record late.jsonl").end(inconclusive)
	contains(t, late, "and 6 more cannot be read: it has been deleted")
	if strings.Count(late, "not checked") != 1 {
		t.Errorf("a record whose queues are gone gives:\n%s", late)
	}
	r.kill(r.nodes[1])
	refused := r.begin("cluster/admin", "verify --record never.jsonl")
	refused.end(2)
	contains(t, refused.said(), "node n2 does not answer")
	contains(t, r.begin("bench", "bench --queues 1 --duration 100ms").end(0), "Node n2 did not answer")
	r.kill(r.nodes[0], r.nodes[2])
	if again := r.begin("verify", "verify --check --record run.jsonl").end(passed); again != text {
		t.Errorf("the record alone gives:\n%s", again)
	}
}

func TestVerifyNamesTheLimitOfItsKey(t *testing.T) {
	tier.System(t, tier.Root)
	t.Parallel()
	r := newRig(t, 1, "", 1)
	const named = "the key verify is limited to 30 messages a second"
	blamesConnections := func(report string) {
		t.Helper()
		if strings.Contains(report, "most frequent cause") {
			t.Errorf("the report names a cause:\n%s", report)
		}
	}
	overtaken := r.verify("")
	r.awaitMessages(r.nodes[0], 100)
	r.admin("client limit verify --messages-per-second 30")
	r.awaitMessages(r.nodes[0], 30)
	must(t, overtaken.Process.Signal(os.Interrupt))
	_ = overtaken.Wait() // the verdict depends on how much is unanswered
	blamesConnections(overtaken.stdout.String())
	contains(t, overtaken.stdout.String(), "had no answer yet when the load ended")

	refused := r.begin("verify", "verify --record refused.jsonl --rate 100 --duration 3s")
	refused.end(3)
	contains(t, refused.said(), named)
	fitted := r.begin("verify", "verify --record fitted.jsonl --duration 3s")
	blamesConnections(fitted.end(passed))
	contains(t, fitted.said(), named, "publishing 15 messages a second")
}
