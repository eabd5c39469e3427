//go:build full

package connectortest_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/internal/host/wait"
)

// errand is what a child process runs.
type errand struct {
	Spec    control.ConnectorSpec
	Dir     string
	Context client.ContextFile
}

const errandVar = "WEIDA_CONNECTOR_ERRAND"

// TestErrand is a connector in a process of its own, which tells how far it is until it is killed.
func TestErrand(t *testing.T) {
	var e errand
	if err := json.Unmarshal([]byte(os.Getenv(errandVar)), &e); err != nil {
		t.Skip("it is a part of TestKill")
	}
	o, err := e.Context.Options("")
	must(t, err)
	o.Members = nil // they would be stored beside the context file
	c := connector.New(connector.Options{UID: 7, Spec: e.Spec, Dir: e.Dir, Client: o, Poll: time.Millisecond})
	go func() {
		for t.Context().Err() == nil {
			fmt.Println(c.Status().Messages)
			wait.Sleep(t.Context(), time.Millisecond)
		}
	}()
	must(t, c.Run(t.Context()))
}

// killed runs a connector in a process and kills it once it has moved n messages. It returns what it had told.
func (r *rig) killed(spec control.ConnectorSpec, n uint64) (told uint64) {
	r.T.Helper()
	job, err := json.Marshal(errand{spec, r.files, r.ContextFile()})
	r.Check(err)
	cmd := exec.CommandContext(r.Ctx, os.Args[0], "-test.run=^TestErrand$")
	cmd.Env = append(os.Environ(), errandVar+"="+string(job))
	out, err := cmd.StdoutPipe()
	r.Check(err)
	r.Check(cmd.Start())
	for lines := bufio.NewScanner(out); told < n && lines.Scan(); {
		if told, err = strconv.ParseUint(lines.Text(), 10, 64); err != nil {
			r.T.Errorf("it says %q", lines.Text())
			break
		}
	}
	r.Check(cmd.Process.Kill())
	_ = cmd.Wait() // it was killed
	return told
}

// A kill -9 in the middle, again and again: a source loses and doubles nothing, as its spec says.
func TestKillSource(t *testing.T) {
	tier.System(t)
	const n = 30_000
	r := newRig(t)
	lines := numbered(1, n)
	r.write("f", text(lines))
	rng := seeded(t)
	for range 5 {
		told := r.killed(sourceSpec(), 1+rng.Uint64N(4000))
		if rng.IntN(2) == 0 {
			_ = os.Remove(r.path(stateName)) // there may be none yet
		}
		if u := uint64(len(r.inQueue())); u < told {
			t.Fatalf("%d lines are in the queue, and %d were confirmed", u, told)
		}
	}
	u := r.run(r.options(sourceSpec()))
	u.untilAt(n)
	u.stop()
	r.holds(1, lines...)
}

// A sink that is killed in the middle has every message whole, some perhaps twice.
func TestKillSink(t *testing.T) {
	tier.System(t)
	const n = 30_000
	r := newRig(t)
	r.publish(numbered(1, n)...)
	rng := seeded(t)
	for range 5 {
		r.killed(sinkSpec(), 1+rng.Uint64N(4000))
	}
	u := r.run(r.options(sinkSpec()))
	u.until("the queue is empty", func(connector.Status) bool { return r.left() == 0 })
	u.stop()
	t.Logf("%d of %d are there twice", complete(t, r.read("f"), n), n)
}

func seeded(t *testing.T) *rand.Rand {
	seed := testseed.First(t)
	return rand.New(rand.NewPCG(seed, 0))
}
