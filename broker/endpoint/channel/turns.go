package channel

import "sync/atomic"

// turnCounter counts the turns of the peer's writer from the frames that arrive. In a turn, each channel that has data
// sends one CHANNEL_DATA. It may count too few.
type turnCounter struct {
	count atomic.Uint64
	waits atomic.Uint64 // beginnings and ends of waits between frames; odd during one
	seen  atomic.Uint64 // waits at the last call of Turns
	burst int           // used only by the reader; bytes of data since the last wait
}

// data records a CHANNEL_DATA of n bytes. A channel's second one shows that a turn has ended.
func (t *turnCounter) data(c *Channel, n int) {
	if c.dataTurn == t.count.Load()+1 {
		t.count.Add(1)
	}
	c.dataTurn = t.count.Load() + 1
	t.burst += n
}

// wait calls await, which waits for the next frame to begin. Within a turn, a writer pauses only after writeMax bytes,
// so a pause after much less shows that a turn has ended.
func (t *turnCounter) wait(await func() error) error {
	if t.burst < writeMax/2 {
		t.count.Add(1)
	}
	t.burst = 0
	t.waits.Add(1)
	defer t.waits.Add(1)
	return await()
}

// Turns returns how often the peer has given each of its channels a turn to send. If the stream was silent between two
// frames since the last call, the peer had nothing to send, and that counts as a turn.
func (m *Mux) Turns() uint64 {
	t := &m.turns
	if waits := t.waits.Load(); t.seen.Swap(waits) == waits && waits%2 == 1 {
		t.count.Add(1)
	}
	return t.count.Load()
}
