package queue

// A stored message names its exchange in a header, and any producer can write that header. backlog.routed lists the
// messages for which a node has written it. Only those may be routed again.

// HasRouted reports whether any present message was published with Command.Routed.
func (s *State) HasRouted() bool { return s.backlog.routed.len > 0 }

func (s *State) forgetRouted(c *Command) Effect {
	b, e := &s.backlog, Effect{Kind: MoveEnded, Session: c.Session}
	for _, offset := range c.Move.Offsets {
		if b.holds(offset) && b.routed.has(offset) {
			b.routed.remove(offset, &b.present)
			e.Count++
		}
	}
	return e
}

func (r *Restorer) routed(d *decoder) string { return r.rangeOf(&r.s.backlog.routed, d) }
