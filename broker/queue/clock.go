package queue

const (
	// timeMax bounds the queue time, and durationMax a duration, so that their sum cannot overflow. Both are in
	// milliseconds. durationMax is about 9,000 years.
	timeMax     = 1 << 60
	durationMax = 1 << 48
)

// clock is the queue time. Only Tick moves it.
type clock struct {
	now    uint64
	wall   int64  // of the Tick that set now
	first  uint64 // the time of the first Tick
	ticked bool
}

// timeOfDay returns the wall time of the last Tick. A leader that doubts its clock has added 1<<62 to it.
func (c *clock) timeOfDay() int64 { return max(c.wall, 0) % timeMax }

// after returns the time at which a duration from now ends.
func (c *clock) after(d uint64) uint64 { return c.now + min(d, durationMax) }

// known returns a recorded time, or that of the first Tick for a time from before it.
func (c *clock) known(t uint64) uint64 { return max(t, c.first) }

// since returns how long ago a recorded time was.
func (c *clock) since(t uint64) uint64 { return c.now - c.known(t) }

// Time returns the queue time in milliseconds. It is 0 before the first Tick.
func (s *State) Time() uint64 { return s.clock.now }

// Wall returns the wall clock of the Tick that set the queue time, in milliseconds since 1970. ok is false before the
// first Tick.
func (s *State) Wall() (ms int64, ok bool) { return s.clock.wall, s.clock.ticked }
