//go:build system

package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
)

const (
	// restQueues is how many queues get messages before each cut.
	restQueues = 8
	// cutsPerQueue is after how many cuts the queues are replaced. Every cut reads the disks whole, so they stay small.
	cutsPerQueue = 20
)

// Eight nearly idle queues get a few flushed messages each, all at once. After a short rest the power of every node is
// cut. Under steady load the next flush hides a flush that left data in the device's cache; after a rest nothing does.
// Every confirmed message must be on as many disks as its evidence says, and in its queue after the restart.
//
// WEIDA_BINARY runs another build of weida, such as a release.
func TestPowerAfterRest(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	powered(t)
	var cases sync.WaitGroup
	for _, c := range []struct {
		fs          string
		nodes, cuts int
	}{
		{"ext4", 1, count(10, 200)},
		{"xfs", 1, count(20, 200)},
		{"ext4", 3, count(4, 200)},
		{"xfs", 3, count(8, 200)},
	} {
		cases.Go(func() {
			t.Run(fmt.Sprintf("%s/%d nodes", c.fs, c.nodes), func(t *testing.T) {
				rng := seeded(t)
				// A short election timeout, because every cut of three nodes is followed by nine elections.
				o := testbed.Options{
					Bin: cmp.Or(os.Getenv("WEIDA_BINARY"), weida), FastElections: true,
					Released: os.Getenv("WEIDA_BINARY") != "",
				}
				s := &restCuts{r: poweredRigOf(t, o, c.nodes, c.fs, rng), rng: rng}
				s.play(c.cuts)
			})
		})
	}
	cases.Wait()
}

// restCuts cuts the power of a cluster at rest, again and again.
type restCuts struct {
	r      *rig
	rng    *rand.Rand
	queues []*recorder
	done   int // cuts
}

func (s *restCuts) play(cuts int) {
	r, began, confirmed := s.r, time.Now(), 0
	s.r.setLatency(0)
	for s.done < cuts && !r.t.Failed() {
		names := s.createQueues()
		for range min(cuts-s.done, cutsPerQueue) {
			s.once()
		}
		c := r.client()
		for _, l := range s.queues {
			confirmed += l.check(r.peek(c, l)).confirmed
		}
		c.Close()
		if s.done < cuts {
			r.drop(names...)
		}
	}
	r.t.Logf("%d cuts after rest, %d messages confirmed, %v for each cut", s.done, confirmed,
		(time.Since(began) / time.Duration(s.done)).Round(time.Millisecond))
}

func (s *restCuts) createQueues() (names []string) {
	r := s.r
	for i := range restQueues {
		names = append(names, fmt.Sprintf("q%d-%d", s.done, i))
	}
	r.applyAll(control.QueueSpec{Replicas: len(r.nodes)}, names...)
	s.queues = nil
	for _, name := range names {
		s.queues = append(s.queues, r.record(name))
	}
	return names
}

// once publishes, rests, cuts, checks the disks and starts the nodes again.
func (s *restCuts) once() {
	r := s.r
	// A new client for each cut: the old one would need seconds to notice that its connections are dead.
	c := r.client()
	s.burst(c)
	time.Sleep(time.Duration(20+s.rng.IntN(100)) * time.Millisecond) // the rest
	keep := powercut.Nothing
	if s.rng.IntN(4) == 0 {
		keep = powercut.Some
	}
	r.cutNow(func() powercut.Keep { return keep }, r.nodes...)
	c.Close()
	s.done++
	s.r.setLatency(0)
	disks := r.read(checker.AtPowerCut)
	var lost []string
	for _, l := range s.queues {
		lost = append(lost, l.underReplicated(disks)...)
	}
	if len(lost) > 0 {
		r.t.Fatalf("cut %d lost %d confirmed messages; the first: %s", s.done, len(lost), lost[0])
	}
	r.start(r.nodes...)
}

// burst sends a few messages to every queue at once and waits until all are confirmed. It leaves the producers open,
// so that the messages are the last thing written.
func (s *restCuts) burst(c *client.Client) {
	r := s.r
	want := wire.Stored(wire.Flushed)
	if len(r.nodes) > 1 {
		want = wire.Replicated(uint32(len(r.nodes)-s.done%2), wire.Flushed) // all replicas and a majority, in turn
	}
	id := fmt.Sprint("p", s.done)
	producers := make([]*client.Producer, len(s.queues))
	s.eachQueue(func(i int, l *recorder) (err error) {
		producers[i], err = c.Producer(r.ctx, l.queue, client.ProducerOptions{ID: id, Want: want, Patience: hang})
		return err
	})
	// On a disk that takes time, messages arrive while a flush runs, and several queues share the next one.
	s.r.setLatency(diskLatency)
	seed := s.rng.Uint64()
	s.eachQueue(func(i int, l *recorder) error {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		for range 2 + rng.IntN(3) {
			time.Sleep(time.Duration(rng.IntN(4_000)) * time.Microsecond)
			m := l.next(id, 64+rng.IntN(64), want)
			m.Within = hang
			err := m.Send(r.ctx, producers[i], func(res client.Result) {
				if res.Outcome != client.OK {
					l.fail("%v ended as %s: %v", m, res.Outcome, res.Err)
				}
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	for _, l := range s.queues {
		r.await(l, "every message is answered", func(c tally) bool { return c.answered == c.sent })
	}
}

// eachQueue calls f for all queues at once and fails the test on an error.
func (s *restCuts) eachQueue(f func(i int, l *recorder) error) {
	errs := make([]error, len(s.queues))
	var calls sync.WaitGroup
	for i, l := range s.queues {
		calls.Go(func() { errs[i] = f(i, l) })
	}
	calls.Wait()
	if err := errors.Join(errs...); err != nil {
		s.r.t.Fatal(err)
	}
}
