package client

import (
	"slices"
	"sync"
	"time"

	"weida/broker/wire"
)

// slotState is the state of one sequence in the window.
type slotState uint8

const (
	free    slotState = iota // never sent, or resolved
	waiting                  // unanswered, or its done callback has not returned
	gap                      // refused or indeterminate, so it may be sent again
)

// slot holds one message of the window, or a gap.
type slot struct {
	state  slotState
	start  time.Time
	want   wire.Want
	within uint64        // Message.Within in milliseconds
	body   []byte        // a small body; the slot's next message reuses the memory
	large  *outgoingBody // a large body
	attrs  *attributes   // nil for most messages
	done   func(Result)

	stream uint64 // the number of the stream that it was last written to, or 0
	// doubt is the reason why an earlier attempt may have stored the message, or wire.OK. That attempt's stream ended
	// before the response, or the attempt ended as indeterminate.
	doubt    wire.Code
	keepGap  bool // the slot becomes a gap when it is released
	answered bool // its done callback is running
	repeat   bool // the broker has sent REPEAT for the current attempt
}

// size returns the bytes that the message counts against the window and the in-flight limit.
func (u *slot) size() int64 {
	if u.large != nil {
		return u.large.buffered + u.attrs.size()
	}
	return int64(len(u.body)) + u.attrs.size()
}

// spareMax is the most bytes that a slot keeps for its next message.
const spareMax = 4 << 10

// spares pools the buffers larger than spareMax, as *[]byte. A busy producer reuses them, and an idle one holds none.
var spares sync.Pool

// keep copies a body into the slot's memory, or into a spare that is not much larger.
func (u *slot) keep(body []byte) []byte {
	if len(body) > spareMax {
		if b, ok := spares.Get().(*[]byte); ok && cap(*b) <= 2*len(body) {
			return append(*b, body...)
		}
	}
	return append(u.body[:0], body...)
}

// window holds the messages with sequences in [low, high), where low is the lowest unresolved sequence. Responses may
// arrive out of order, but low passes only resolved messages, so it bounds what the broker must remember. A gap holds
// low back until a new message needs its slot.
type window struct {
	slots     []*slot // by sequence, modulo its length; nil if the sequence is free
	unused    []*slot // for the next messages, so that a window has only as many slots as it needed at one time
	low, high uint64
	next      uint64 // the sequence for a message without a Seq; never below high
	fresh     bool   // nothing was added yet, so the first message may be below next
	size      int64  // bytes of the small bodies and headers in the state waiting
	count     int    // slots in the state waiting
	sizeMax   int64
	// grows lets the span of sequences exceed countMax. The queues of an exchange answer independently, and a message
	// that waits for one of them must not stop those for the others.
	grows    bool
	countMax int

	queued []uint64 // the write queue is queued[first:]
	first  int
}

// slotsFirst is how many slots a window begins with, so that an idle producer costs little.
const slotsFirst = 4

func newWindow(messages int, bytes int64, next uint64) window {
	return window{
		slots: make([]*slot, min(messages, slotsFirst)), low: next, high: next, next: next, fresh: true, sizeMax: bytes,
		countMax: messages,
	}
}

// at returns the slot of seq, or nil if it is free.
func (w *window) at(seq uint64) *slot { return w.slots[seq%uint64(len(w.slots))] }

func (w *window) state(seq uint64) slotState {
	if u := w.at(seq); u != nil {
		return u.state
	}
	return free
}

// occupy returns the slot of seq, and gives it one if it is free.
func (w *window) occupy(seq uint64) *slot {
	at := &w.slots[seq%uint64(len(w.slots))]
	switch last := len(w.unused) - 1; {
	case *at != nil:
	case last >= 0:
		*at, w.unused = w.unused[last], w.unused[:last]
	default:
		*at = new(slot)
	}
	return *at
}

// vacate makes seq free.
func (w *window) vacate(seq uint64) {
	at := &w.slots[seq%uint64(len(w.slots))]
	(*at).state = free
	w.unused, *at = append(w.unused, *at), nil
}

// makeSpace reports whether a message fits, and drops gaps to make it fit. A message larger than sizeMax fits only into
// an empty window.
func (w *window) makeSpace(seq uint64, size int64) bool {
	if w.size > 0 && w.size+size > w.sizeMax {
		return false
	}
	for w.low < w.high && seq >= w.low+uint64(len(w.slots)) && len(w.slots) < w.countMax {
		w.resize(uint64(min(2*len(w.slots), w.countMax)))
	}
	if w.grows && !w.fit(seq) {
		return false
	}
	for w.low < w.high && seq >= w.low+uint64(len(w.slots)) {
		if w.state(w.low) != gap {
			return false
		}
		w.vacate(w.low)
		w.trim()
	}
	return true
}

// spanMax limits the slots of a window that grows.
const spanMax = 1 << 22

// fit reports whether a window that grows may take another message. It adapts the number of slots to the span.
func (w *window) fit(seq uint64) bool {
	size, span := uint64(len(w.slots)), max(seq+1, w.high)-w.low
	switch {
	case w.count >= w.countMax:
		return false
	case w.count > 0 && span > size && span <= 2*size && size < spanMax:
		w.resize(2 * size)
	case size > uint64(w.countMax) && span < size/8:
		w.resize(size / 2)
	}
	return true
}

func (w *window) resize(n uint64) {
	slots := make([]*slot, n)
	for seq := w.low; seq < w.high; seq++ {
		slots[seq%n] = w.at(seq)
	}
	w.slots = slots
}

// refusal returns the reason why seq cannot be sent, or nil. The result stays valid while the caller holds
// Producer.order.
func (w *window) refusal(seq uint64) *wire.Error {
	switch {
	case seq >= w.high || w.fresh:
		return nil
	case seq < w.low:
		return &wire.Error{Code: wire.SequenceRetired, Detail: "The sequence is below the producer's window"}
	}
	switch w.state(seq) {
	case waiting:
		return &wire.Error{Code: wire.BadSequence, Detail: "The sequence is still in flight"}
	case free:
		return &wire.Error{Code: wire.BadSequence, Detail: "The sequence was already confirmed or was skipped"}
	default: // a gap, which may be filled
		return nil
	}
}

// add stores a message, which must fit, and appends it to the write queue. A message that fills a gap inherits the
// gap's doubt.
func (w *window) add(seq uint64, start time.Time, body []byte, done func(Result)) *slot {
	if w.fresh || w.low == w.high && seq >= w.high {
		w.fresh = false
		w.low, w.high = seq, seq
	}
	u := w.occupy(seq)
	if seq < w.low || seq >= w.low+uint64(len(w.slots)) || seq < w.high && u.state != gap {
		panic("bug: client: no free slot in the window")
	}
	doubt := wire.OK
	if u.state == gap {
		doubt = u.doubt
	}
	*u = slot{state: waiting, start: start, done: done, body: u.keep(body), doubt: doubt}
	w.size += int64(len(body))
	w.count++
	w.high = max(w.high, seq+1)
	w.next = max(w.next, w.high)
	w.push(seq)
	return u
}

// describe gives a message that was just added its attributes, and counts them and its large body.
func (w *window) describe(u *slot, attrs *attributes) {
	u.attrs = attrs
	w.size += u.size() - int64(len(u.body))
}

func (w *window) push(seq uint64) {
	if w.first > len(w.queued)/2 {
		w.queued = slices.Delete(w.queued, 0, w.first)
		w.first = 0
	}
	w.queued = append(w.queued, seq)
}

// head returns the next message to write, or nil. It skips messages that were answered meanwhile.
func (w *window) head() (uint64, *slot) {
	for w.first < len(w.queued) {
		seq := w.queued[w.first]
		if u := w.get(seq); u != nil {
			return seq, u
		}
		w.pop()
	}
	return 0, nil
}

func (w *window) pop() { w.first++ }

// rewrite resets the write queue to all waiting messages, in sequence order.
func (w *window) rewrite() {
	w.queued = w.queued[:0]
	w.first = 0
	for seq := w.low; seq < w.high; seq++ {
		if w.state(seq) == waiting {
			w.push(seq)
		}
	}
}

// get returns the slot of seq if its state is waiting, or nil.
func (w *window) get(seq uint64) *slot {
	if seq < w.low || seq >= w.high {
		return nil
	}
	if u := w.at(seq); u != nil && u.state == waiting {
		return u
	}
	return nil
}

// release frees the slot of a message whose done callback has returned.
func (w *window) release(seq uint64) {
	u := w.at(seq)
	w.size -= u.size()
	w.count--
	left := slot{body: u.body[:0]}
	if cap(left.body) > spareMax {
		spares.Put(new(left.body))
		left.body = nil
	}
	if u.keepGap {
		left.state, left.doubt = gap, u.doubt
	}
	if *u = left; left.state == free {
		w.vacate(seq)
	}
}

// busy reports whether a message below limit is in the state waiting.
func (w *window) busy(limit uint64) bool {
	if w.count == 0 {
		return false
	}
	for seq := w.low; seq < min(limit, w.high); seq++ {
		if w.state(seq) == waiting {
			return true
		}
	}
	return false
}

// trim advances low to the first unresolved message.
func (w *window) trim() {
	for w.low < w.high && w.state(w.low) == free {
		w.low++
	}
}
