package amqp

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// The replies to a requester that does not read stay in the node's queue as open deliveries, without their bodies in
// memory. When it reads again, the node peeks at them in order.
//
// A responder's node asks now and then whether the requester is full, and then refuses further replies. Those that are
// on their way are still kept. So are those of transactions. Far beyond the bound, the requester's connection
// therefore closes with an error.
//
// The replies of a transaction pass the bound, because a responder repeats a request whose commit fails.

const (
	// WaitingRepliesMax bounds the bytes of the replies that wait for one requester, each with replyOverhead.
	WaitingRepliesMax = 64 << 20
	// replyOverhead is what a reply counts beside its body, in bytes.
	replyOverhead = 4 << 10
	// overrunFactor is the multiple of a bound at which a requester's connection closes.
	overrunFactor = 4
	// askAfterBytes is how many bytes of replies a node sends to a requester between two questions whether it is full.
	askAfterBytes = 1 << 20
	// replyPeekMax limits the replies of one peek.
	replyPeekMax = 32
	// replyRetry is the pause after a peek has failed.
	replyRetry = 250 * time.Millisecond
)

// waitingReplies are the replies that a requester has not been sent, oldest first.
type waitingReplies struct {
	mu    sync.Mutex
	list  []waitingReply // guarded by mu; a goroutine runs sendWaiting while it is not empty
	bytes int64          // guarded by mu
}

type waitingReply struct {
	delivery *client.Delivery
	cost     int64         // see replyCost
	left     *atomic.Int32 // the requesters for which it still waits
}

func newWaitingReply(d *client.Delivery, cost int64, requesters int) waitingReply {
	if d.Headers = nil; d.Length <= wire.InlineMax {
		_, _ = io.Copy(io.Discard, d.Body()) // frees the body; a larger one has not been read
	}
	r := waitingReply{d, cost, new(atomic.Int32)}
	r.left.Store(int32(requesters))
	return r
}

// add returns the size with the reply, and whether that is the only one.
func (w *waitingReplies) add(r waitingReply) (size int64, first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.list = append(w.list, r)
	w.bytes += r.delivery.Length + replyOverhead
	return w.bytes, len(w.list) == 1
}

// size returns the bytes that count against WaitingRepliesMax.
func (w *waitingReplies) size() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bytes
}

// oldest returns the replies for the next peek.
func (w *waitingReplies) oldest() []waitingReply {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.list[:min(len(w.list), replyPeekMax)])
}

// remove removes the n oldest replies, and reports whether any are left.
func (w *waitingReplies) remove(n int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.list[:n] {
		w.bytes -= r.delivery.Length + replyOverhead
	}
	clear(w.list[:n])
	if w.list = w.list[n:]; len(w.list) == 0 {
		w.list = nil
	}
	return w.list != nil
}

// waitingRepliesMax returns how many replies may wait for all requesters together. Each takes some memory, and is an
// open delivery of one subscription.
//
// That is one reply for each 24 KiB of the memory budget, and at most 131,072. From then on, a requester's bound is 1
// MiB.
func (s *Server) waitingRepliesMax() int64 {
	return min(max(s.o.Memory.Part(memory.PoolDivisor)/replyOverhead, 1<<12), 1<<17)
}

// isFull reports whether a number is that of a requester that takes no more replies. nodeMax is waitingRepliesMax.
func (r *replyQueue) isFull(number uint64, nodeMax int64) bool {
	k := r.requester(number)
	return k != nil && r.exceeds(k.waiting.size(), 1, nodeMax)
}

// exceeds reports whether the size of a requester's waiting replies is beyond a multiple of the bounds. The bound of
// the node spares those who are only a little behind.
func (r *replyQueue) exceeds(size, factor, nodeMax int64) bool {
	return size >= factor*WaitingRepliesMax || size >= askAfterBytes && r.waiting.Load() >= factor*nodeMax
}

// keepWaiting leaves a reply in the queue until the requester has got the earlier ones.
func (k *replyConsumer) keepWaiting(own *client.Client, r waitingReply) {
	s := k.of.conn.server
	s.replies.waiting.Add(1)
	size, first := k.waiting.add(r)
	if first {
		s.watching.Go(func() { k.sendWaiting(own) })
	}
	if s.replies.exceeds(size, overrunFactor, s.waitingRepliesMax()) {
		k.of.conn.failAfterInput(frame.ConnectionError(frame.ResourceError,
			"the consumer of %s does not read, and %d bytes of replies wait for it; they are dropped", replyToName, size,
		).Blaming(frame.BlameClient))
	}
}

// sendWaiting sends the waiting replies until none is left. It drops and counts them once the requester has ended.
func (k *replyConsumer) sendWaiting(own *client.Client) {
	s := k.of.conn.server
	for more := true; more; {
		list := k.waiting.oldest()
		n, err := k.sendAgain(own, list)
		switch {
		case k.ctx.Err() != nil:
			s.counters.unroutableDropped.Add(uint64(len(list) - n))
			n = len(list)
		case isDamaged(err):
			k.of.conn.failAfterInput(frame.ConnectionError(frame.InternalError, "a reply is damaged: %.150v", err))
			fallthrough
		case err != nil:
			wait.Sleep(k.ctx, replyRetry)
		}
		for _, r := range list[:n] {
			if r.left.Add(-1) == 0 {
				_ = r.delivery.Accept(s.ctx) // if that fails, the consumer has ended
			}
		}
		s.replies.waiting.Add(int64(-n))
		more = k.waiting.remove(n)
	}
}

// sendAgain waits until the client reads, and sends it the first replies of a list. It returns their number.
func (k *replyConsumer) sendAgain(own *client.Client, list []waitingReply) (n int, _ error) {
	c, first := k.of.conn, list[0]
	if err := c.out.awaitRoom(k.ctx, &k.of.outlet); err != nil || k.ctx.Err() != nil {
		return 0, err
	}
	if err := c.outgoing.Take(k.ctx, first.cost, 0); err != nil {
		return 0, err
	}
	reserved := first.cost
	defer func() { c.outgoing.Release(reserved) }()
	options := client.PeekOptions{From: first.delivery.Offset, Count: uint64(len(list))}
	for d, err := range own.Peek(k.ctx, first.delivery.Queue, options) {
		switch {
		case err != nil:
			return n, err
		case d.Offset != list[n].delivery.Offset: // it is another requester's
			continue
		case n > 0 && !k.takeMemory(list[n].cost):
			return n, nil
		}
		reserved = 0
		if err := k.deliver(d, list[n].cost); err != nil {
			return n, err
		}
		if n++; n == len(list) {
			break
		}
	}
	return max(n, 1), nil // an admin may have removed the first
}
