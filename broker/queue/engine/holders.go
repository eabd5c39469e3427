package engine

import (
	"context"
	"sync"

	"weida/internal/host/wait"
)

// holders records which stream holds each producer id of a queue during one LeaderTerm. The zero value is
// ready.
type holders struct {
	mu   sync.Mutex
	byID map[holderKey]*holder // guarded by mu
}

// holderKey includes the client's key, so that a client that does not own an id cannot fence its owner.
type holderKey struct {
	id     string
	client [32]byte
}

// holder is the leader's record of one producer id.
type holder struct {
	key  holderKey
	turn chan struct{} // holds a token while a registration runs, so that registrations reach the log in order

	// guarded by holders.mu
	refs   int       // registrations that run or wait, and streams that have not ended
	stream *Producer // nil if the last one has ended
}

// acquire returns the record of an id. The caller releases it.
func (t *holders) acquire(key holderKey) *holder {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.byID[key]
	if h == nil {
		if t.byID == nil {
			t.byID = make(map[holderKey]*holder)
		}
		h = &holder{key: key, turn: make(chan struct{}, 1)}
		t.byID[key] = h
	}
	h.refs++
	return h
}

// release ends p's use of a record. An unused record is removed.
func (t *holders) release(h *holder, p *Producer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h.stream == p {
		h.stream = nil
	}
	h.refs--
	if h.refs == 0 {
		delete(t.byID, h.key)
	}
}

// current returns the stream that holds an id, or nil.
func (t *holders) current(key holderKey) *Producer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[key]; h != nil {
		return h.stream
	}
	return nil
}

// set makes p the holder.
func (t *holders) set(h *holder, p *Producer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h.stream = p
}

// lock waits until no other registration of the id runs. It returns false if ctx ends first.
func (h *holder) lock(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	return wait.Acquire(ctx, h.turn)
}

func (h *holder) unlock() { <-h.turn }
