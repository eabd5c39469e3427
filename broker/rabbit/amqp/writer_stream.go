package amqp

import (
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"weida/broker/wire/amqp/frame"
	"weida/internal/host/memory"
)

// A streamed body stops while its queue has no leader. AMQP cannot break off a message, so its channel has to wait.
// This file pauses that channel, and lets the other channels and the heartbeats go on.

const (
	// pauseAfter is how long the connection waits for a piece of a body. It outlasts an election, because some clients
	// expect no frame of another channel inside a message.
	pauseAfter = 5 * time.Second
	// furtherPauseAfter takes its place while a channel is paused, so that the waits do not add up.
	furtherPauseAfter = 100 * time.Millisecond
)

// errPaused says that a chunk is back in the queue, and that another goroutine writes that now.
var errPaused = errors.New("the body has paused")

// streamingChannel is a channel of which a streamed body is queued, being written or paused.
type streamingChannel struct {
	behind []*chunk // its later output

	// During a pause, these parts of the writer's counts are set aside, because other channels would wait for them.
	bytes, replies int64
	memory         *memory.Holder
}

// push adds a chunk to a channel's output. The caller holds mu.
func (w *writer) push(channel uint16, k *chunk) {
	if s := w.streaming[channel]; s != nil {
		s.behind = append(s.behind, k)
		return
	}
	w.enqueue(k)
	if k.large.stream != nil {
		if w.streaming == nil {
			w.streaming = make(map[uint16]*streamingChannel)
		}
		w.streaming[channel] = new(streamingChannel)
	}
}

// endStreaming queues the output that has waited for a channel's streamed body, and drops it with that. The caller
// holds mu.
func (w *writer) endStreaming(channel uint16, dropped error) {
	behind, others := w.streaming[channel].behind, len(w.queue)
	delete(w.streaming, channel)
	for _, k := range behind {
		k.err = dropped
		w.push(channel, k)
	}
	if w.closed { // the connection's last method stays last
		w.queue = slices.Concat(w.queue[others:], w.queue[:others])
	}
}

// readPiece makes the next piece of a streamed body the frames of its chunk.
func (w *writer) readPiece(k *chunk, piece []byte) error {
	patience, paused := pauseAfter, make(chan struct{})
	if w.pauses.Load() > 0 {
		patience = furtherPauseAfter
	}
	timer := time.AfterFunc(patience, func() {
		w.pause(k)
		close(paused)
		w.run()
	})
	_, err := io.ReadFull(k.large.stream, piece)
	k.frames = frame.AppendBody(k.frames[:0], k.outlet.number, piece, w.frameMax)
	if timer.Stop() {
		return err
	}
	if err != nil && !w.ending() { // otherwise the client still gets its close-ok
		w.broken()
	}
	<-paused
	w.resume(k, err)
	return errPaused
}

// pause sets the output of a channel aside. k has its streamed body.
func (w *writer) pause(k *chunk) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pauses.Add(1)
	k.outlet.paused.Store(true)
	s := w.streaming[k.outlet.number]
	s.memory = w.pool.NewHolder()
	for _, waiting := range append([]*chunk{k}, s.behind...) {
		w.setAside(s, waiting.bytes, waiting.replies)
		s.memory.Add(waiting.bytes - waiting.large.size + waiting.large.cost)
	}
	w.memory.Release(s.memory.Held())
}

// resume undoes pause, and queues k again. After err, which is that of its body, the channel's output is dropped.
func (w *writer) resume(k *chunk, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.streaming[k.outlet.number]
	w.setAside(s, -s.bytes, -s.replies)
	w.memory.Add(s.memory.Held())
	s.memory.Release(s.memory.Held())
	k.outlet.paused.Store(false)
	w.pauses.Add(-1)
	if k.err = err; w.closed {
		k.err = net.ErrClosed
	}
	k.outlet.closed = k.outlet.closed || k.err != nil
	w.enqueue(k)
}

// setAside takes output of a paused channel out of the backlog. The caller holds mu.
func (w *writer) setAside(s *streamingChannel, bytes, replies int64) {
	s.bytes += bytes
	s.replies += replies
	w.bytes.Add(-bytes)
	w.replies.Add(-replies)
}
