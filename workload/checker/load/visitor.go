package load

import (
	"fmt"
	"math/rand/v2"
	"time"

	"weida/broker/client"
	"weida/internal/host/wait"
)

const (
	// visitTime is how long a visitor's session works.
	visitTime = 500 * time.Millisecond
	// visitPace is the mean time between two messages of a visitor.
	visitPace = 100 * time.Millisecond
)

// Visits describe a queue that is used only now and then.
type Visits struct {
	// PauseMax is the longest time between two sessions. The shortest is a third of it.
	PauseMax time.Duration
	// Delay draws the delay of a message. It may be nil.
	Delay func(*rand.Rand) time.Duration
}

// Visit starts a worker that runs one short session at a time with the queue of a slot, as a producer or as a consumer.
// The slot must keep its queue. After a long delay, it stays away until that has nearly ended.
func (g *Generator) Visit(slot *Slot, v Visits) {
	o := g.Options
	o.Pace = visitPace
	p := &producer{Options: &o, queue: slot.Current(), id: "p1", next: 1}
	var longest time.Duration
	if v.Delay != nil {
		p.id = "" // a delay would begin anew when its message is resent
		p.delay = func() time.Duration {
			d := v.Delay(p.rng)
			longest = max(longest, d)
			return d
		}
	}
	g.repeat(v.PauseMax*2/3, func(t turn, rng *rand.Rand) {
		p.rng = rng
		longest = 0
		slot.use(func(q *Queue) { NoteError(g.History, q.Queue, "a visit", g.visit(t, p)) })
		wait.Sleep(t.unpaused, max(v.PauseMax/3, longest-v.PauseMax))
	})
}

func (g *Generator) visit(t turn, p *producer) error {
	q := p.queue
	s := g.newSession(t, q.gone, p.rng, true)
	defer s.close()
	defer time.AfterFunc(visitTime, s.stop).Stop()
	if p.rng.IntN(2) == 0 {
		return p.run(s)
	}
	a := &Attachment{
		History: g.History, Queue: q.Queue, Session: fmt.Sprint(g.History.Ref()),
		Options: client.ConsumerOptions{Subscription: "s1", Patience: s.reconnect()},
	}
	return consume(s, a, &q.withdrawals)
}
