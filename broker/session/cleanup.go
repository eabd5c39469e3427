package session

import "slices"

// cleanup has the calls that follow the end of a stream. Unlike deferred calls, they can outlive the goroutine that
// has opened the stream.
type cleanup []func()

func (c *cleanup) add(f func()) { *c = append(*c, f) }

// addStop adds the result of context.AfterFunc.
func (c *cleanup) addStop(stop func() bool) { c.add(func() { stop() }) }

// take leaves the calls to the caller.
func (c *cleanup) take() cleanup {
	list := *c
	*c = nil
	return list
}

// run makes the calls, the last one first.
func (c *cleanup) run() {
	for _, f := range slices.Backward(c.take()) {
		f()
	}
}
