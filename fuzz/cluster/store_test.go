//go:build system

package cluster

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/workload/checker/load"
)

// publishCopies publishes n copies of a body and waits until each is flushed on the given number of replicas.
func (r *rig) publishCopies(c *client.Client, queue string, replicas, n int, body []byte) error {
	want := wire.Stored(wire.Flushed)
	if replicas > 1 {
		want = wire.Replicated(uint32(replicas), wire.Flushed)
	}
	messages := make([]client.Message, n)
	for i := range messages {
		messages[i] = client.Message{Bytes: body}
		if len(body) > segment.InlineMax {
			messages[i] = client.Message{Body: bytes.NewReader(body), Length: int64(len(body))}
		}
	}
	return errorOf(r.publishAll(c, queue, want, messages))
}

// errInterrupted means that a consumer's stream ended during a body or a settle.
var errInterrupted = errors.New("the consumer was interrupted")

// takeCopies receives n messages, compares each with body, and accepts or rejects it. After an interruption, it takes
// the message again and ends with errInterrupted.
func (r *rig) takeCopies(c *client.Client, queue string, n int, body []byte, reject bool) error {
	sub, err := c.Consumer(r.ctx, queue, client.ConsumerOptions{Subscription: "k", Patience: hang})
	if err != nil {
		return err
	}
	defer sub.Close()
	var interrupted error
	for d, err := range sub.Deliveries(r.ctx) {
		if err != nil {
			return err
		}
		settle := d.Accept
		if reject {
			settle = d.Reject
		}
		got, err := io.ReadAll(d.Body())
		if err == nil && !bytes.Equal(got, body) {
			return fmt.Errorf("queue %s delivered another body, of %d bytes", queue, len(got))
		} else if err == nil {
			err = settle(r.ctx)
		}
		if load.Interrupts(err) {
			interrupted = fmt.Errorf("%w: %w", errInterrupted, err)
			continue
		} else if err != nil {
			return err
		}
		if n--; n == 0 {
			break
		}
	}
	if _, err = sub.Flush(r.ctx); load.Interrupts(err) {
		return fmt.Errorf("%w: %w", errInterrupted, err)
	}
	return cmp.Or(err, interrupted)
}

// groupDir is the directory of a queue's replica on a node.
func (r *rig) groupDir(x *node, queue string) string {
	r.t.Helper()
	q, err := r.queue(queue)
	r.must(err)
	return filepath.Join(x.Dir, "groups", fmt.Sprint(q.Metadata.UID))
}

// A cluster with more queues than its nodes have descriptors takes messages for all of them, and gives up no replica
// after an orderly restart or a kill.
func TestMoreQueuesThanDescriptors(t *testing.T) {
	tier.System(t)
	t.Parallel()
	queues, limit := count(120, 2000), count(128, 1024)
	by := []string{"sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$@"`, limit), "sh"}
	limited := func(x *testbed.Node, _ testbed.NodeFile) { x.Wrapper = by }
	r := newRigOn(t, testbed.Options{Bin: weida, Configure: limited}, make([]*powercut.Disk, 3))
	names := queueNames(queues)
	owned := queues / 10 // the first ones have one replica
	r.applyAll(control.QueueSpec{Replicas: 1}, names[:owned]...)
	r.applyAll(control.QueueSpec{Replicas: 3}, names[owned:]...)
	eachQueue := func(do func(c *client.Client, i int, body []byte) error) {
		c := r.client()
		var all sync.WaitGroup
		const workers = 24
		for w := range workers {
			all.Go(func() {
				for i := w; i < queues && !t.Failed(); i += workers {
					body := []byte(names[i])
					if i%10 == 0 { // a body with a file of its own
						body = append(body, make([]byte, segment.MediumMax)...)
					}
					if err := do(c, i, body); err != nil {
						t.Errorf("%s: %v", names[i], err)
					}
				}
			})
		}
		if all.Wait(); t.Failed() {
			t.FailNow()
		}
	}
	nothingDamaged := func() error {
		for _, x := range r.nodes {
			for line := range strings.Lines(x.Output(1 << 30)) {
				if strings.Contains(line, "damaged") || strings.Contains(line, "poisoned") {
					t.Fatalf("%s: %s", x.Name, line)
				}
			}
		}
		return r.unhealthy()
	}
	for _, end := range []func(...*node){r.stop, r.kill} {
		eachQueue(func(c *client.Client, i int, body []byte) error {
			if i < owned {
				return r.publishCopies(c, names[i], 1, 1, body)
			}
			return r.publishCopies(c, names[i], 2, 1, body)
		})
		end(r.nodes...)
		r.start(r.nodes...)
		r.within(hang, "every group is healthy", nothingDamaged)
	}
	// The cluster is still balancing its leaders. Only a new term excuses an interruption.
	before, interrupted := r.terms(), make([]error, queues)
	eachQueue(func(c *client.Client, i int, body []byte) error {
		err := r.takeCopies(c, names[i], 2, body, false)
		if errors.Is(err, errInterrupted) {
			interrupted[i], err = err, nil
		}
		return err
	})
	r.within(hang, "every group is healthy", nothingDamaged)
	after := r.terms()
	for i, err := range interrupted {
		if group := status.QueueGroup(names[i]); err != nil && after[group] == before[group] {
			t.Errorf("%s, in term %d throughout: %v", group, after[group], err)
		}
	}
}

// The space of messages that were accepted, rejected or purged comes back on every replica although the queues are
// idle, also on a node that is killed right afterwards. raftstore's tests bound the time in ticks.
func TestSpaceComesBack(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	queues := []struct {
		name    string
		n, size int
	}{
		{"accept", count(1000, 50_000), 4000},
		{"reject", 20, segment.MediumMax + 1},
		{"purge", 20, segment.InlineMax + 1},
	}
	r.applyAll(control.QueueSpec{Replicas: 3}, "accept", "reject", "purge")
	c := r.client()
	var dirs []string
	for _, q := range queues {
		body := make([]byte, q.size)
		err := r.publishCopies(c, q.name, 2, q.n, body)
		if err == nil && q.name == "purge" {
			_, err = c.Purge(r.ctx, q.name)
		} else if err == nil {
			err = r.takeCopies(c, q.name, q.n, body, q.name == "reject")
		}
		r.must(err)
		for _, x := range r.nodes {
			dirs = append(dirs, r.groupDir(x, q.name))
		}
	}
	began := time.Now()
	r.kill(r.nodes[0])
	r.start(r.nodes[0])
	r.within(time.Minute, "the space is back", func() error {
		for _, dir := range dirs {
			if n, err := dirBytes(dir); err != nil || n > 256<<10 {
				return errors.Join(fmt.Errorf("%s holds %d bytes", dir, n), err)
			}
		}
		return nil
	})
	t.Logf("the space was back after %v", time.Since(began).Round(time.Millisecond))
	r.healthy(hang)
}

// dirBytes sums the sizes of the files in a directory.
func dirBytes(dir string) (n int64, err error) {
	list, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	for _, e := range list {
		info, err := e.Info()
		if err != nil {
			return 0, err
		}
		n += info.Size()
	}
	return n, nil
}

// After an orderly stop, the segments of a queue and of the control log are overwritten with zeros after their headers.
// `log verify` reports both, and the node replaces both replicas when it starts.
func TestZeroedSegmentsAreReplaced(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	r.apply("q", control.QueueSpec{Replicas: 3})
	body := []byte("flushed")
	r.must(r.publishCopies(r.client(), "q", 2, 5, body))
	r.healthy(hang)
	x := r.leader("q")
	dirs := []string{r.groupDir(x, "q"), filepath.Join(x.Dir, "groups", "1")}
	r.stop(x)
	for _, dir := range dirs {
		path := filepath.Join(dir, "00000001.seg")
		b, err := os.ReadFile(path)
		r.must(err)
		clear(b[segment.FirstBatch:])
		r.must(os.WriteFile(path, b, 0o600))
		verify := exec.CommandContext(r.ctx, weida, "log", "verify", x.Dir)
		if out, err := verify.CombinedOutput(); err == nil || !strings.Contains(string(out), path) {
			t.Fatalf("log verify does not report %s: %v\n%s", path, err, out)
		}
	}
	r.start(x)
	r.within(hang, "both replicas lie aside", func() error {
		for _, dir := range dirs {
			if n := quarantined(t, dir); n != 1 {
				return fmt.Errorf("%d of %s do", n, dir)
			}
		}
		return nil
	})
	r.healthy(hang)
	r.must(r.takeCopies(r.client(), "q", 5, body, false))
}
