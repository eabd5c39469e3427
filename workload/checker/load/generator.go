package load

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"weida/broker/client"
	"weida/internal/host/wait"
	"weida/workload/checker"
)

// Options configure a Generator.
type Options struct {
	History *checker.Recorder // must have a checker
	Client  client.Options
	Seed    uint64
	// Pace is the mean time between two messages of one producer. Zero sends them in bursts.
	Pace time.Duration
	// SingleNode is for a history with checker.Options.SingleNode. The caller must report each kill with Down. Most
	// sessions then end with the node's process, so the history can demand more of them. Producers also record the
	// sequence that the queue reports, and resend confirmed messages.
	SingleNode bool
}

// Generator runs the workers of a load. Its methods belong to one goroutine.
type Generator struct {
	Options
	gate
	workers sync.WaitGroup
	started uint64 // workers so far
}

// New returns a generator without workers.
func New(o Options) *Generator {
	g := &Generator{Options: o}
	g.init()
	return g
}

// Stop ends the load and waits for the workers.
func (g *Generator) Stop() {
	g.close()
	g.workers.Wait()
}

// Repeat starts a worker that calls step again and again while the load runs, with random delays of up to delayMax. The
// context of a step ends with Down.
func (g *Generator) Repeat(delayMax time.Duration, step func(context.Context, *rand.Rand)) {
	g.repeat(delayMax, func(t turn, rng *rand.Rand) { step(t.up, rng) })
}

func (g *Generator) repeat(delayMax time.Duration, work func(turn, *rand.Rand)) {
	g.started++
	rng := rand.New(rand.NewPCG(g.Seed, 10_000+g.started))
	g.workers.Go(func() {
		for t, ok := g.enter(); ok; t, ok = g.enter() {
			work(t, rng)
			g.leave()
			wait.Sleep(t.unpaused, randomTime(rng, delayMax))
		}
	})
}

// sessions starts a worker that runs one session after another with the queues of a slot, and records their errors.
func (g *Generator) sessions(slot *Slot, session func(turn, *Queue, *rand.Rand) error) {
	g.repeat(10*time.Millisecond+min(2*g.Pace, 300*time.Millisecond), func(t turn, rng *rand.Rand) {
		slot.use(func(q *Queue) { NoteError(g.History, q.Queue, "a session", session(t, q, rng)) })
	})
}

func randomTime(rng *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(most)))
}
