//go:build system

package cluster

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// program is a process whose output the test reads line by line. It blocks while the test does not read.
type program struct {
	*rig
	cmd    *exec.Cmd
	lines  *bufio.Scanner
	stderr bytes.Buffer
}

func (r *rig) startProgram(cmd *exec.Cmd) *program {
	r.t.Helper()
	p := &program{rig: r, cmd: cmd}
	path, err := r.ContextFile()
	r.must(err)
	cmd.Env, cmd.Stderr = append(cmd.Environ(), "WEIDA_CONTEXT="+path), &p.stderr
	out, err := cmd.StdoutPipe()
	r.must(err)
	r.must(cmd.Start())
	p.lines = bufio.NewScanner(out)
	return p
}

func (r *rig) startCommand(args ...string) *program {
	return r.startProgram(exec.CommandContext(r.ctx, weida, args...))
}

// numberLine is the body of message n. A pipe holds only a few hundred.
func numberLine(n int) string { return fmt.Sprintf("%0200d", n) }

// readNumbers reads the numberLine of each number from first up to end, or until the output ends. It returns the next
// number.
func (p *program) readNumbers(first, end int) int {
	p.t.Helper()
	n := first
	for ; n < end && p.lines.Scan(); n++ {
		if line := p.lines.Text(); line != numberLine(n) {
			p.t.Fatalf("%v printed %q in place of %d", p.cmd.Args[1:], strings.TrimLeft(line, "0"), n)
		}
	}
	return n
}

// succeeds checks that the program prints nothing more, and exits with status 0.
func (p *program) succeeds() {
	p.t.Helper()
	if p.lines.Scan() {
		p.t.Fatalf("%v printed %q too", p.cmd.Args[1:], p.lines.Text())
	}
	if err := p.cmd.Wait(); err != nil {
		p.t.Fatalf("%v: %v\n%s", p.cmd.Args[1:], err, &p.stderr)
	}
}

// fillNumbers publishes the numberLine of each number below n.
func (r *rig) fillNumbers(queue string, n int) {
	r.t.Helper()
	p, err := r.client().Producer(r.ctx, queue, client.ProducerOptions{ID: "fill", Want: wire.Stored(wire.Flushed)})
	r.must(err)
	for i := range n {
		r.must(p.Send(r.ctx, client.Message{Bytes: []byte(numberLine(i))}, nil))
	}
	r.must(p.Close(r.ctx))
}

// checkAccepted checks that n messages were accepted, and that no other has left the queue.
func (r *rig) checkAccepted(queue string, n int) {
	r.t.Helper()
	r.awaitLive(queue, "has no deliveries", func(l status.Live) bool {
		idle := l.Unsettled == 0 && l.Dead == 0 && l.Removed() >= uint64(n)
		if idle && (l.Accepted != uint64(n) || l.Removed() != l.Accepted) {
			r.t.Fatalf("want %d accepted messages, and no failed attempt: %+v", n, l)
		}
		return idle
	})
}

// `weida sub` drains a backlog while the leadership moves and the leader restarts. It prints each message once.
func TestSubThroughChangesOfLeader(t *testing.T) {
	tier.System(t)
	t.Parallel()
	m := newMaintenance(t, 3)
	q := m.addQueue("q", 0)
	const part = 2000
	restart := func(queue string) {
		x := m.leader(queue)
		m.terminate(x)
		m.start(x)
	}
	moves := []func(queue string){m.transfer, m.transfer, restart}
	total := part * (len(moves) + 1)
	m.fillNumbers(q.name, total)
	sub := m.startCommand("sub", q.name, "--count", fmt.Sprint(total))
	n := 0
	for _, move := range moves {
		n = sub.readNumbers(n, n+part)
		move(q.name)
	}
	sub.readNumbers(n, total)
	sub.succeeds()
	m.checkAccepted(q.name, total)
}

// `weida sub` stops at its count or at a signal. The messages that it has fetched ahead use no attempt, and the next
// run prints them.
func TestSubStopsInOrder(t *testing.T) {
	tier.System(t)
	t.Parallel()
	m := newMaintenance(t, 3)
	q := m.addQueue("q", 0)
	const total = 10_000
	m.fillNumbers(q.name, total)
	sub := m.startCommand("sub", q.name, "--count", "10")
	n := sub.readNumbers(0, 10)
	sub.succeeds()
	m.checkAccepted(q.name, n)
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGTERM} {
		sub = m.startCommand("sub", q.name)
		n = sub.readNumbers(n, n+10)
		m.must(sub.cmd.Process.Signal(s))
		n = sub.readNumbers(n, total)
		sub.succeeds()
		m.checkAccepted(q.name, n)
	}
}

// `weida pub` without a producer id goes on while the leadership moves and the leader stops. What it reports as stored
// is in the queue once and in order, and it reports no refusal.
func TestPubThroughChangesOfLeader(t *testing.T) {
	tier.System(t)
	t.Parallel()
	m := newMaintenance(t, 3)
	q := m.addQueue("q", 0)
	cmd := exec.CommandContext(m.ctx, weida, "pub", q.name, "--lines", "-", "-o", "json")
	in, err := cmd.StdinPipe()
	m.must(err)
	pub := m.startProgram(cmd)
	sent, outcomes := 0, []client.Outcome(nil)
	stop := m.background(func(ctx context.Context) {
		for ; testbed.Sleep(ctx, time.Millisecond); sent++ {
			_, _ = io.WriteString(in, numberLine(sent)+"\n") // the number of results shows a failure
		}
		_ = in.Close()
	}, func(context.Context) { outcomes = pub.readOutcomes() })
	for _, move := range []func(){func() { m.transfer(q.name) }, func() { m.terminate(m.leader(q.name)) }, stop} {
		before := m.stored(q.name)
		m.awaitLive(q.name, "grows", func(l status.Live) bool { return l.In > before+20 })
		move()
	}
	if err := pub.cmd.Wait(); len(outcomes) != sent {
		t.Fatalf("%d results for %d lines: %v\n%s", len(outcomes), sent, err, &pub.stderr)
	}
	sub := m.startCommand("sub", q.name, "--count", fmt.Sprint(m.stored(q.name)))
	sub.lines.Scan()
	for n, outcome := range outcomes {
		if stored := sub.lines.Text() == numberLine(n); outcome != client.Indeterminate && (outcome != client.OK || !stored) {
			t.Fatalf("line %d ended as %s, and the queue goes on with %q", n, outcome, sub.lines.Text())
		} else if stored {
			sub.lines.Scan()
		}
	}
	if rest := sub.lines.Text(); rest != "" {
		t.Errorf("the queue also has %q", rest)
	}
	sub.succeeds()
}

// The same holds for bodies that have a stream of their own, which the producer does not keep.
func TestPubOfLargeBodiesThroughChangesOfLeader(t *testing.T) {
	tier.System(t)
	t.Parallel()
	m := newMaintenance(t, 3)
	q := m.addQueue("q", 0)
	const total = 400
	pub := m.startCommand("pub", q.name, strings.Repeat("x", wire.InlineMax+1), "--want", "stored:flushed",
		"--count", fmt.Sprint(total), "--rate", "200", "-o", "json")
	m.awaitLive(q.name, "grows", func(l status.Live) bool { return l.In > 0 })
	m.transfer(q.name)
	m.terminate(m.leader(q.name))
	outcomes := make(map[client.Outcome]uint64)
	for _, o := range pub.readOutcomes() {
		outcomes[o]++
	}
	err, stored := pub.cmd.Wait(), m.stored(q.name)
	if outcomes[client.OK]+outcomes[client.Indeterminate] != total || stored < outcomes[client.OK] || stored > total {
		t.Errorf("the queue has %d messages after the outcomes %v: %v\n%s", stored, outcomes, err, &pub.stderr)
	}
}

// readOutcomes reads the results of `weida pub -o json`.
func (p *program) readOutcomes() (list []client.Outcome) {
	for p.lines.Scan() {
		var a pubAnswer
		if err := json.Unmarshal(p.lines.Bytes(), &a); err != nil {
			p.t.Errorf("%s: %v", p.lines.Bytes(), err)
		}
		list = append(list, client.Outcome(a.Outcome))
	}
	return list
}

// stored returns how many messages a queue has stored.
func (r *rig) stored(queue string) (n uint64) {
	r.t.Helper()
	r.awaitLive(queue, "has a leader", func(l status.Live) bool { n = l.In; return true })
	return n
}

// workerVariable makes the test binary a worker on the queue that it names.
const workerVariable = "WEIDA_TEST_WORKER"

// workerMain prints each job when it begins. The job goes on until a while after the process has got SIGTERM.
func workerMain(queue string) (status int) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c, err := client.Connect(ctx, "")
	if err == nil {
		defer c.Close()
		err = c.Work(ctx, queue, func(running context.Context, j client.Job) error {
			fmt.Printf("%s\n", j.Body)
			<-ctx.Done()
			testbed.Sleep(running, 200*time.Millisecond)
			return running.Err()
		})
	}
	if !errors.Is(err, context.Canceled) {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// A worker process that gets SIGTERM finishes its job, takes no other, and costs no message an attempt.
func TestWorkerProcessStopsInOrder(t *testing.T) {
	tier.System(t)
	t.Parallel()
	m := newMaintenance(t, 3)
	q := m.addQueue("q", 0)
	m.fillNumbers(q.name, 3)
	for n := range 2 {
		self, err := os.Executable()
		m.must(err)
		cmd := exec.CommandContext(m.ctx, self)
		cmd.Env = append(os.Environ(), workerVariable+"="+q.name)
		worker := m.startProgram(cmd)
		worker.readNumbers(n, n+1)
		m.must(cmd.Process.Signal(syscall.SIGTERM))
		worker.succeeds()
		m.checkAccepted(q.name, n+1)
	}
}
