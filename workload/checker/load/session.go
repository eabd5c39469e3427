package load

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"weida/broker/client"
)

const (
	// sessionMax is the longest that a session works.
	sessionMax = 20 * time.Second
	// reconnectTimeout is how long a session that spans restarts waits for a node.
	reconnectTimeout = 20 * time.Second
	// closeTimeout is how long a session that has stopped working waits for answers.
	closeTimeout = 2 * time.Second
	// killedTimeout is how long a session waits for answers that a killed node has already sent.
	killedTimeout = 10 * time.Millisecond
)

// session is the life of one client.
type session struct {
	rng     *rand.Rand
	options client.Options
	spans   bool // it reconnects, and so outlasts restarts

	working   context.Context // ends when the client must stop publishing or taking
	stop      context.CancelFunc
	answering context.Context // ends when the client must stop waiting for answers
	giveUp    context.CancelFunc
	client    *client.Client // nil before dial
	cleanups  []func() bool
}

// newSession begins a session that works for a random time, and at most until queue ends. On a single node, it can span
// restarts only if maySpan is set. The caller must close it.
func (g *Generator) newSession(t turn, queue context.Context, rng *rand.Rand, maySpan bool) *session {
	s := &session{rng: rng, options: g.Client, spans: !g.SingleNode || maySpan && rng.IntN(3) == 0}
	if !g.SingleNode {
		s.options = Shuffled(g.Client, rng)
	}
	s.answering, s.giveUp = context.WithCancel(context.Background())
	s.working, s.stop = context.WithCancel(s.answering)
	s.cleanups = append(s.cleanups, time.AfterFunc(time.Second+randomTime(rng, sessionMax), s.stop).Stop)
	s.after(t.unpaused, s.stop)
	s.after(queue, s.stop)
	s.after(s.working, func() { time.AfterFunc(closeTimeout, s.giveUp) })
	if !s.spans {
		s.after(t.up, s.stop)
		s.after(t.up, func() { time.AfterFunc(killedTimeout, s.giveUp) })
	}
	return s
}

// Shuffled returns options whose addresses are in random order. Sometimes they make the client stay with one node.
func Shuffled(o client.Options, rng *rand.Rand) client.Options {
	o.Addrs = slices.Clone(o.Addrs)
	rng.Shuffle(len(o.Addrs), func(i, j int) { o.Addrs[i], o.Addrs[j] = o.Addrs[j], o.Addrs[i] })
	o.Single = rng.IntN(8) == 0
	return o
}

// after calls f when ctx ends, unless the session is closed by then.
func (s *session) after(ctx context.Context, f func()) {
	s.cleanups = append(s.cleanups, context.AfterFunc(ctx, f))
}

func (s *session) dial() (_ *client.Client, err error) {
	if s.client, err = client.Dial(s.working, s.options); err == nil {
		s.after(s.answering, s.client.Close) // a dead node may not answer the closing of a stream either
	}
	return s.client, err
}

// reconnect returns the Patience of the session's producer or consumer.
func (s *session) reconnect() time.Duration {
	if s.spans {
		return reconnectTimeout
	}
	return -1
}

// stopOrCrash ends the work. One time in three it also closes the connection with calls in flight, as a crash does.
func (s *session) stopOrCrash() {
	s.stop()
	if s.rng.IntN(3) == 0 {
		s.client.Close()
		s.giveUp()
	}
}

func (s *session) close() {
	for _, cleanup := range s.cleanups {
		cleanup()
	}
	s.giveUp()
	if s.client != nil {
		s.client.Close()
	}
}
