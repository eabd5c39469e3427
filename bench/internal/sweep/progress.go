package sweep

import (
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// progress prints which pass of a sweep is running, and the time left. On a terminal, each line replaces the last.
type progress struct {
	out      io.Writer
	terminal bool
	steps    []sweepStep
	at       int       // index of the current step
	began    time.Time // of the current step
	pass     time.Duration
	// overhead is how much longer than its passes the latest step of a broker and a queue count took.
	overhead map[overheadKey]time.Duration
}

type overheadKey struct {
	broker string
	queues int
}

func (s sweepStep) overheadKey() overheadKey { return overheadKey{s.broker.name, s.points[0].Queues} }

// guessOverhead estimates the time to start and remove a cluster of a kind that has not run yet.
func (s sweepStep) guessOverhead() time.Duration {
	start, perQueue := time.Second, 20*time.Millisecond
	if s.broker.isForeign() {
		perQueue = 80 * time.Millisecond
	}
	if s.broker.isRabbitMQ() {
		start = 20 * time.Second
	}
	return min(start+time.Duration(s.points[0].Queues)*perQueue, defaultRivalLimit)
}

func newProgress(out io.Writer, steps []sweepStep, pass time.Duration) *progress {
	p := &progress{out: out, steps: steps, began: time.Now(), pass: pass, overhead: make(map[overheadKey]time.Duration)}
	if f, ok := out.(*os.File); ok {
		_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
		p.terminal = err == nil
	}
	return p
}

// left estimates the time of the remaining steps, of which the current one has run for elapsed.
func (p *progress) left(elapsed time.Duration) (sum time.Duration) {
	for i, s := range p.steps[p.at:] {
		overhead, known := p.overhead[s.overheadKey()]
		if !known {
			overhead = s.guessOverhead()
		}
		d := overhead + time.Duration(len(s.points))*p.pass
		if i == 0 {
			d = max(p.pass, d-elapsed)
		}
		sum += d
	}
	return sum
}

func (p *progress) show(w Workload) {
	s := p.steps[p.at]
	p.clear()
	fmt.Fprintf(p.out, "bench: about %v left; cluster %d of %d: %s, %v", p.left(time.Since(p.began)).Round(time.Second),
		p.at+1, len(p.steps), s.broker.name, w)
	if !p.terminal {
		fmt.Fprintln(p.out)
	}
}

func (p *progress) finishStep() {
	s := p.steps[p.at]
	p.overhead[s.overheadKey()] = time.Since(p.began) - time.Duration(len(s.points))*p.pass
	p.at, p.began = p.at+1, time.Now()
}

// clear erases the line on a terminal.
func (p *progress) clear() {
	if p.terminal {
		fmt.Fprint(p.out, "\r\x1b[K")
	}
}
