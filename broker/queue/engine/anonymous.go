package engine

import (
	"slices"
	"sync"
)

// anonymousStreams lists the open streams of producers without an id, by client and instance. A stream proposes only
// during its leader term, so the log need not record them.
type anonymousStreams struct {
	mu         sync.Mutex
	byInstance map[instanceKey][]*Producer // guarded by mu
}

type instanceKey struct {
	client   [32]byte
	instance uint64
}

// add lists p and stops the earlier streams of its instance. Their messages may still be under way, and must not be
// stored after those of p. Streams with the number of p stay, because any of them may be the one that the client uses.
func (a *anonymousStreams) add(p *Producer) {
	key := instanceKey{p.identity, p.instance}
	a.mu.Lock()
	if a.byInstance == nil {
		a.byInstance = make(map[instanceKey][]*Producer)
	}
	others := slices.Clone(a.byInstance[key])
	a.byInstance[key] = append(a.byInstance[key], p)
	a.mu.Unlock()
	for _, other := range others {
		if other.number < p.number {
			other.markReplaced()
		}
	}
}

func (a *anonymousStreams) remove(p *Producer) {
	key := instanceKey{p.identity, p.instance}
	a.mu.Lock()
	defer a.mu.Unlock()
	if rest := slices.DeleteFunc(a.byInstance[key], func(other *Producer) bool { return other == p }); len(rest) > 0 {
		a.byInstance[key] = rest
	} else {
		delete(a.byInstance, key)
	}
}

// markReplaced ends the stream as a change of leader does. When it returns, the producer proposes nothing more.
func (p *Producer) markReplaced() {
	p.fenceMu.Lock()
	p.markMoved()
	p.fenceMu.Unlock()
	p.q.proposer.signalProgress() // Publish may be waiting for a full inbox
}
