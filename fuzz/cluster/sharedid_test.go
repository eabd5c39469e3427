//go:build system

package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
)

// pubProcess is one `weida pub` with the producer id svc. It publishes the lines that the test feeds it.
type pubProcess struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    string // file of its answers
	stderr bytes.Buffer
	bodies []string // fed so far
	body   func(n int) string
}

// pubAnswer is a line of `weida pub -o json`.
type pubAnswer struct {
	Seq     uint64 `json:"seq"`
	Offset  uint64 `json:"offset"`
	Outcome string `json:"outcome"`
}

func (r *rig) startPub(queue string, body func(int) string, flags ...string) *pubProcess {
	r.t.Helper()
	out, err := os.CreateTemp(r.Dir, "answers")
	r.must(err)
	p := &pubProcess{out: out.Name(), body: body}
	args := []string{"pub", queue, "--lines", "-", "--producer", "svc", "-o", "json"}
	p.cmd = r.Command(r.ctx, append(args, flags...)...)
	p.cmd.Stdout, p.cmd.Stderr = out, &p.stderr
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		r.t.Fatal(err)
	}
	r.must(errors.Join(p.cmd.Start(), out.Close()))
	return p
}

// feed gives the process n more lines. One that was fenced may have exited already.
func (p *pubProcess) feed(t *testing.T, n int) {
	t.Helper()
	var lines strings.Builder
	for range n {
		body := p.body(len(p.bodies))
		p.bodies = append(p.bodies, body)
		lines.WriteString(body + "\n")
	}
	if _, err := io.WriteString(p.in, lines.String()); err != nil && !errors.Is(err, syscall.EPIPE) {
		t.Fatal(err)
	}
}

// answers are those that the process has printed in full, in the order of its lines.
func (p *pubProcess) answers(t *testing.T) (list []pubAnswer) {
	t.Helper()
	b, err := os.ReadFile(p.out)
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(b[:bytes.LastIndexByte(b, '\n')+1]) {
		var a pubAnswer
		if err := json.Unmarshal(line, &a); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		list = append(list, a)
	}
	return list
}

// wait ends the input, and says whether the process succeeded. The only failure allowed is that it was fenced.
func (p *pubProcess) wait(t *testing.T) bool {
	t.Helper()
	if err := p.in.Close(); err != nil {
		t.Error(err)
	}
	if p.cmd.Wait() == nil {
		return true
	}
	b, err := os.ReadFile(p.out)
	if err != nil {
		t.Fatal(err)
	}
	said, status := string(b)+p.stderr.String(), p.cmd.ProcessState.ExitCode()
	if status != 3 && status != 4 || !strings.Contains(said, "E1015") && !strings.Contains(said, "producer_fenced") {
		t.Errorf("pub ended with status %d and not as fenced: %s", status, &p.stderr)
	}
	return false
}

// checkShared holds the answers against the queue: each ok is a stored message of its own, and only indeterminate
// messages may account for the rest.
func checkShared(t *testing.T, queue string, processes []*pubProcess, audit *checker.Audit) {
	t.Helper()
	stored := make(map[uint64]checker.Message)
	for _, s := range audit.Messages {
		stored[s.Offset] = s.Message
	}
	outcomes := make(map[client.Outcome]int)
	confirmed := make(map[uint64]bool)
	wrong := 0
	for _, p := range processes {
		for i, a := range p.answers(t) {
			outcomes[client.Outcome(a.Outcome)]++
			if client.Outcome(a.Outcome) != client.OK {
				continue
			}
			m := stored[a.Offset]
			if confirmed[a.Offset] || m.Seq != a.Seq || m.Digest != checker.DigestOf([]byte(p.bodies[i])) {
				wrong++
			}
			confirmed[a.Offset] = true
		}
	}
	t.Logf("%s: %d stored; %v", queue, len(stored), outcomes)
	if wrong > 0 {
		t.Errorf("%s: %d of %d ok are not a stored message of their own", queue, wrong, outcomes[client.OK])
	}
	if most := outcomes[client.OK] + outcomes[client.Indeterminate]; len(stored) > most {
		t.Errorf("%s: %d messages are stored, and only %d may be", queue, len(stored), most)
	}
}

// Processes share a producer id, with equal bodies and with different ones, and the leader is killed meanwhile. Every
// ok is one stored message, the newest process publishes all that it has, and the others end as fenced.
func TestProcessesShareProducerID(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	c := r.client()
	for round := range count(2, 20) {
		queue := "q" + strconv.Itoa(round)
		r.apply(queue, control.QueueSpec{Replicas: 3})
		r.healthy(hang)
		var processes []*pubProcess
		feedAll := func(n int) {
			for _, p := range processes {
				p.feed(t, n)
			}
		}
		for k := range 3 {
			body := func(int) string { return "X" }
			if round%2 == 1 {
				body = func(n int) string { return fmt.Sprintf("%d of process %d", n, k) }
			}
			var flags []string
			if (round+k)%3 == 0 {
				flags = []string{"--single"}
			}
			p := r.startPub(queue, body, flags...)
			processes = append(processes, p)
			if k == 1 { // the first process is paused, so it sees the kill before it can act on being fenced
				processes[0].signal(t, syscall.SIGSTOP)
			}
			r.within(hang, "the newest process has an answer", func() error {
				if feedAll(1); len(p.answers(t)) == 0 {
					return errors.New("it has none")
				}
				return nil
			})
		}
		feedAll(300)
		leader := r.leader(queue)
		r.kill(leader)
		processes[0].signal(t, syscall.SIGCONT)
		feedAll(300)
		for k, p := range processes {
			if ok, newest := p.wait(t), k == len(processes)-1; ok != newest {
				t.Errorf("%s: process %d succeeded: %v; %s", queue, k, ok, &p.stderr)
			}
		}
		r.start(leader)
		checkShared(t, queue, processes, r.peek(c, r.record(queue)))
	}
}

func (p *pubProcess) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}
