package amqp

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync"

	"weida/broker/wire"
)

// This file decides when a responder's node asks whether a requester is full.

// countedRequestersMax bounds the entries of sentReplies.
const countedRequestersMax = 1 << 14

// sentReplies counts the bytes that this node has sent to each requester since it has found that one not to be full. It
// does not learn when a requester ends, so it forgets counts when it has too many.
type sentReplies struct {
	mu    sync.Mutex
	bytes map[uint64]int64 // guarded by mu; by routing.RequesterOf
}

// add counts a reply, and reports whether a question is due. It stays due until set is called.
func (s *sentReplies) add(requester uint64, size int64) (due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sent, known := s.bytes[requester]
	if !known {
		// The count may have been forgotten. If it began at 0 each time, it might never reach askAfterBytes.
		sent = rand.Int64N(askAfterBytes)
		s.makeRoom()
	}
	sent = min(sent+size, askAfterBytes)
	s.bytes[requester] = sent
	return sent == askAfterBytes
}

// makeRoom makes room for one count. It keeps those with a question due, unless they are the majority.
func (s *sentReplies) makeRoom() {
	if len(s.bytes) >= countedRequestersMax {
		maps.DeleteFunc(s.bytes, func(_ uint64, sent int64) bool { return sent < askAfterBytes })
		if len(s.bytes) > countedRequestersMax/2 {
			clear(s.bytes)
		}
	}
	if s.bytes == nil {
		s.bytes = make(map[uint64]int64)
	}
}

// set replaces the count of a requester, unless that has been forgotten.
func (s *sentReplies) set(requester uint64, sent int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.bytes[requester]; known {
		s.bytes[requester] = sent
	}
}

// errRequesterFull is the outcome of a reply beyond the bound.
var errRequesterFull = &wire.Error{Code: wire.QueueFull, Detail: "Too many replies wait for the requester"}

// admitReply reports whether a reply with a body of a size is sent to its queue. It does not send a mandatory one whose
// requester has gone. The error is errRequesterFull.
func (s *Server) admitReply(ctx context.Context, to replyTarget, size int, mandatory bool) (bool, error) {
	sent := &s.replies.sent
	if due := sent.add(to.requester, int64(size)+replyOverhead); !due && !mandatory {
		return true, nil
	}
	state, _ := s.requesterState(ctx, to) // OwnerUnknown after an error
	if state == OwnerFull {
		sent.set(to.requester, askAfterBytes)
		return false, errRequesterFull
	}
	sent.set(to.requester, 0)
	return state != OwnerGone || !mandatory, nil
}
