package cluster

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"weida/bench/internal/runner"
	"weida/broker/wire"
	"weida/workload/load"
)

// Load has the flags of one pass of `weida bench`.
type Load struct {
	Queues, Bytes  int
	InFlight       int // 0 for the default
	Consume        bool
	Unflushed      bool // weida's queues are written ones
	Pooled         bool // they are in one pool
	Warm, Duration time.Duration
	// ReadyWithin limits the time until the warm-up, unless it is 0.
	ReadyWithin time.Duration
}

// Pass is the point that `weida bench -o json` has printed, and the cost of its measured part.
type Pass struct {
	InFlight            int
	PerSecond, Seconds  float64
	P50Ms, P99Ms, Drift float64
	Limit               struct{ Text string }

	Version string `json:"-"` // of a rival
	Cost    Cost   `json:"-"`
}

// ErrNotReady is the failure of a broker that has exceeded Load.ReadyWithin.
var ErrNotReady = errors.New("its queues were not ready")

// Bench runs one pass of `weida bench` with the given binary, on new queues that stay. It first flushes what is left in
// the page cache, so that the pass does not pay for that.
func (n Nodes) Bench(ctx context.Context, bin string, l Load) (Pass, error) {
	if err := runner.FlushFileSystem(n.site.Dir); err != nil {
		return Pass{}, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ready := func() bool { return true }
	if l.ReadyWithin > 0 {
		late := fmt.Errorf("%w within %v", ErrNotReady, l.ReadyWithin)
		ready = time.AfterFunc(l.ReadyWithin+load.WarmUpFor(l.Queues, l.Warm), func() { cancel(late) }).Stop
		defer ready()
	}
	var out bytes.Buffer
	cmd := n.benchCommand(ctx, bin, l)
	cmd.Stdout = &out
	progress, err := cmd.StderrPipe()
	if err != nil {
		return Pass{}, err
	}
	kill, err := startChild(cmd)
	if err != nil {
		return Pass{}, errors.Join(context.Cause(ctx), err)
	}
	defer kill()
	readings, said, failure := n.readAtMarks(progress, func() { ready() })
	if err := errors.Join(cmd.Wait(), failure); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return Pass{}, fmt.Errorf("%w; weida bench said: %s", err, said)
	}
	return parsePass(out.Bytes(), readings)
}

func (n Nodes) benchCommand(ctx context.Context, bin string, l Load) *exec.Cmd {
	want := wire.Replicated(2, wire.Flushed)
	if l.Unflushed {
		want = wire.Replicated(2, wire.Written)
	}
	args := strings.Fields(fmt.Sprintf(
		"bench --disposable -o json --replicas %d --want %v --queues %d --sizes %d --consume=%t --warm-up %v --duration %v",
		runner.Nodes, want, l.Queues, l.Bytes, l.Consume, l.Warm, l.Duration))
	if l.InFlight > 0 {
		args = append(args, "--in-flight", fmt.Sprint(l.InFlight))
	}
	if l.Pooled {
		args = append(args, "--groups", "1")
	}
	urls := strings.Join(n.URLs, ",")
	if n.weida == nil {
		return exec.CommandContext(ctx, bin, append(args, "--rival", urls)...)
	}
	if urls != "" {
		args = append(args, "--disposable-amqp", urls)
	}
	cmd := n.weida.Command(ctx, args...)
	cmd.Path = bin
	return cmd
}

// readAtMarks reads the counters at each mark of `weida bench`, and calls marked. It also returns the last other lines.
func (n Nodes) readAtMarks(progress io.Reader, marked func()) (readings []Reading, said string, err error) {
	var last []string
	for lines := bufio.NewReader(progress); ; {
		line, end := lines.ReadString('\n')
		if line == load.MarkLine+"\n" {
			marked()
			reading, failure := n.Read()
			readings = append(readings, reading)
			err = errors.Join(err, failure)
		} else if line != "" {
			last = append(last[max(0, len(last)-2):], line)
		}
		if end != nil {
			return readings, strings.TrimSpace(strings.Join(last, "")), err
		}
	}
}

func parsePass(out []byte, readings []Reading) (Pass, error) {
	var printed struct {
		Brokers []struct {
			Version  string
			Replicas int // 0 if the broker does not tell them
		}
		Points      []Pass
		SilentNodes []string
	}
	if err := json.Unmarshal(out, &printed); err != nil {
		return Pass{}, fmt.Errorf("read the output of weida bench: %w", err)
	}
	if len(printed.Brokers) != 1 || len(printed.Points) != 1 || len(readings) != 2 {
		return Pass{}, fmt.Errorf("weida bench has not made one pass: %s", out)
	}
	if len(printed.SilentNodes) > 0 {
		return Pass{}, fmt.Errorf("the nodes %v did not answer", printed.SilentNodes)
	}
	b, p := printed.Brokers[0], printed.Points[0]
	if b.Replicas != 0 && b.Replicas != runner.Nodes {
		return Pass{}, fmt.Errorf("the queues have %d replicas, want %d", b.Replicas, runner.Nodes)
	}
	p.Version = b.Version
	p.Cost = readings[1].CostSince(readings[0], p.PerSecond*p.Seconds)
	return p, nil
}
