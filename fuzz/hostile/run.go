package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weida/broker/api/adminclient"
	"weida/fuzz/testbed"
)

// options configure a run. Their flags are in main.go.
type options struct {
	attacks []attack
	passes  int
	before  time.Duration // watched before each attack
	during  time.Duration // of each attack
	back    time.Duration // for the node to release its resources
	answer  time.Duration // for the node to accept a client or answer a request
	rate    int           // messages per second of the good client
	size    int           // of the attacks
	// idleWait is how long to wait for an idle machine before each attack.
	idleWait   time.Duration
	processors int       // that an attacker may use
	idleClass  bool      // run attackers in the scheduler's idle class
	kill       bool      // kill the attacker of "vanish" instead of letting it disconnect
	live       io.Writer // for the progress line
}

// played is one pass of one attack.
type played struct {
	attack             attack
	before, during     watched
	after, last        levels        // at most 10 s after the attack, and at the end of the wait
	back               time.Duration // time until the resources were released
	newcomers, refused int           // new clients during the attack, and how many were refused
	tally              tally
	problems           []error
}

// run is one node and the attacks on it.
type run struct {
	o    options
	node *node
	good *good
	home *adminclient.Resource // of the good client
	list []*played
}

// hostile runs all passes against a node in dir. An error means that the run could not be completed.
func hostile(ctx context.Context, o options, bin, dir string) (*run, error) {
	n, err := start(bin, dir)
	if err != nil {
		return nil, err
	}
	n.answer = o.answer
	n.API = adminclient.Options{Timeout: time.Minute + 2*o.answer, NoKeepAlive: true}.New(n.Admin)
	r := &run{o: o, node: n}
	if r.home, err = n.make(ctx, goodQueue); err == nil {
		r.good, err = newGood(ctx, n, o.rate)
	}
	if err != nil {
		return nil, errors.Join(err, n.stop())
	}
	err = r.passes(ctx)
	if gerr := r.good.end(ctx); err == nil {
		err = gerr
	}
	return r, errors.Join(err, n.stop())
}

func (r *run) passes(ctx context.Context) error {
	for pass := range r.o.passes {
		for k := range r.o.attacks {
			a := r.o.attacks[k]
			if pass%2 == 1 { // back and forth, so that no attack always follows the same one
				a = r.o.attacks[len(r.o.attacks)-1-k]
			}
			fmt.Fprintf(r.o.live, "\rpass %d of %d: %-20s", pass+1, r.o.passes, a.name)
			p, err := r.play(ctx, a)
			if err != nil {
				return fmt.Errorf("%s: %w", a.name, err)
			}
			r.list = append(r.list, p)
		}
	}
	return nil
}

// play runs one attack and measures the node before, during and after it.
func (r *run) play(ctx context.Context, a attack) (*played, error) {
	p := &played{attack: a, tally: newTally()}
	target, err := r.node.beside(ctx, r.home)
	if err != nil {
		return nil, err
	}
	name := target.Metadata.Name
	if a.fill > 0 {
		if err := r.node.fill(ctx, name, a.fill, a.fillSize); err != nil {
			return nil, err
		}
	}
	if err := r.node.collect(ctx); err != nil {
		return nil, err
	}
	if err := r.awaitIdle(ctx); err != nil {
		return nil, err
	}
	if p.before, err = r.watch(ctx, r.o.before, nil, nil); err != nil {
		return nil, err
	}
	f, err := r.attack(a, name)
	if err != nil {
		return nil, err
	}
	p.during, err = r.watch(ctx, r.o.during, p, f)
	if err := errors.Join(err, f.end(r.o.kill && a.name == "vanish", &p.tally)); err != nil {
		return nil, err
	}
	if err := r.counters(ctx, name, p); err != nil {
		return nil, err
	}
	if a.leaves != "" {
		if err := r.node.remove(ctx, name); err != nil {
			return nil, err
		}
	}
	if err := r.awaitBack(ctx, p); err != nil {
		return nil, err
	}
	if err := r.node.healthy(ctx); err != nil {
		p.problems = append(p.problems, fmt.Errorf("the node is unhealthy: %w", err))
	}
	p.check()
	if a.leaves == "" {
		err = r.node.remove(ctx, name)
	}
	return p, err
}

// child is the process of an attacker.
type child struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	out   *bufio.Reader
	ended chan struct{} // nil, or keeps the thread that started it
}

// attack re-executes this program as an attacker and returns when the attack has begun.
func (r *run) attack(a attack, target string) (*child, error) {
	text, err := json.Marshal(order{
		Attack: a.name, Listen: r.node.Listen, Admin: r.node.Admin, Key: r.node.Key.String(),
		Queue: target, Size: r.o.size, Keys: filepath.Join(r.node.cluster.Dir, "keys"),
	})
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	f := &child{cmd: exec.Command(self)}
	// An attacker does not need large socket buffers, so the warning is off.
	f.cmd.Env = append(os.Environ(), orderEnv+"="+string(text), "QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING=true",
		"GOMAXPROCS="+strconv.Itoa(max(1, r.o.processors)))
	f.cmd.Stderr = os.Stderr
	f.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := f.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if f.in, err = f.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if err := f.start(r.o.idleClass); err != nil {
		return nil, err
	}
	f.out = bufio.NewReader(out)
	if line, err := f.out.ReadString('\n'); err != nil || line != attacking+"\n" {
		return nil, errors.Join(fmt.Errorf("the attacker said %q", line), err, f.cmd.Process.Kill())
	}
	return f, nil
}

// start starts the process. With idleClass it runs under SCHED_IDLE, because a process that is only niced keeps the CPU
// for its whole time slice. It inherits the class from the thread that starts it. That thread must outlive the process,
// because Pdeathsig fires when the thread ends.
func (f *child) start(idleClass bool) error {
	if !idleClass {
		return f.cmd.Start()
	}
	started := make(chan error)
	f.ended = make(chan struct{})
	go func() {
		runtime.LockOSThread() // and never unlock: the thread ends with this function
		err := unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_IDLE, Nice: 19}, 0)
		if err == nil {
			err = f.cmd.Start()
		}
		started <- err
		<-f.ended
	}()
	return <-started
}

// end ends the attack and reads its tally. A killed attacker has none.
func (f *child) end(kill bool, into *tally) error {
	if f.ended != nil {
		defer close(f.ended)
	}
	if kill {
		err := f.cmd.Process.Kill()
		f.cmd.Wait() //nolint:errcheck // it was killed
		return err
	}
	const timeout = 3 * time.Minute                                           // for the attacker to finish
	defer time.AfterFunc(timeout, func() { _ = f.cmd.Process.Kill() }).Stop() // Decode then fails
	if err := f.in.Close(); err != nil {
		return err
	}
	if err := json.NewDecoder(f.out).Decode(into); err != nil {
		return errors.Join(fmt.Errorf("the attacker gave no tally within %v", timeout), err, f.cmd.Wait())
	}
	return f.cmd.Wait()
}

// counters checks the counters of the attacked queue.
func (r *run) counters(ctx context.Context, name string, p *played) error {
	q, err := r.node.API.Queue(ctx, name)
	if err != nil {
		return err
	}
	if q.Live == nil {
		return fmt.Errorf("queue %s is not served", name)
	}
	p.checkCounters(q.Live)
	return nil
}

// awaitBack waits until the node's resource use is back at its level before the attack.
func (r *run) awaitBack(ctx context.Context, p *played) error {
	const shown = 10 * time.Second
	began := time.Now()
	for {
		l, err := r.node.look(ctx)
		if err != nil {
			return err
		}
		if p.last = l; len(p.held()) == 0 { // a collection is pointless before then
			if err := r.node.collect(ctx); err != nil {
				return err
			}
			if l, err = r.node.look(ctx); err != nil {
				return err
			}
		}
		p.last, p.back = l, time.Since(began)
		if p.back < shown || p.after.RSS == 0 {
			p.after = l
		}
		if len(p.above()) == 0 || p.back > r.o.back {
			return nil
		}
		if !testbed.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
}
