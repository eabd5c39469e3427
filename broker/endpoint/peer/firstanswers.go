package peer

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"weida/internal/host/wait"
)

// Only a peer that has a link to the original can tell a copy from a restart. A peer without one would accept the copy,
// and then refuse the original for ever. A process that starts therefore completes no handshake until every peer has
// answered it, or firstAnswersWait has passed.

const (
	// firstAnswersWait is how long after its start a process waits for peers that do not answer.
	firstAnswersWait = time.Second
	// firstAnswersPoll is how often it looks at their answers meanwhile.
	firstAnswersPoll = 2 * time.Millisecond
)

var errCopy = errors.New("peer: another node has refused this process as a copy")

// firstAnswers is what a process knows of the peers' answers to its start.
type firstAnswers struct {
	deadline atomic.Pointer[time.Time] // set by the first link that runs
	refused  atomic.Bool               // a peer knows another process as this node
}

// begin starts the wait, unless it has started.
func (a *firstAnswers) begin(wait time.Duration) {
	a.deadline.CompareAndSwap(nil, new(time.Now().Add(wait)))
}

// noteAnswer records the end of an attempt to greet the peer. err is nil if the peer has sent its hello.
func (k *link) noteAnswer(err error) {
	if refused, ok := errors.AsType[*RefusedError](err); ok && refused.displaces() {
		k.links.firstAnswers.refused.Store(true)
	}
	if !errors.Is(err, context.Canceled) {
		k.answered.Store(true)
	}
}

// awaitFirstAnswers is called when a peer has sent its hello. It returns nil once the handshake may go on.
func (k *link) awaitFirstAnswers() error {
	k.noteAnswer(nil)
	l := k.links
	for l.o.Incarnation > 1 && l.awaitsAnswer() { // nothing can be a copy at the node's first start
		if !wait.Sleep(k.ctx, firstAnswersPoll) {
			return k.ctx.Err()
		}
	}
	if l.firstAnswers.refused.Load() {
		return errCopy
	}
	return nil
}

func (l *Links) awaitsAnswer() bool {
	if deadline := l.firstAnswers.deadline.Load(); deadline != nil && time.Now().After(*deadline) {
		return false
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, k := range l.byID {
		if !k.answered.Load() {
			return true
		}
	}
	return false
}
