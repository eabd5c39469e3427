package queue

// A stored message names its exchange in a header, and any producer can write that header. backlog.routed lists the
// messages for which a node has written it. Only those may be routed again.

// HasRouted reports whether any present message was published with Command.Routed.
func (s *State) HasRouted() bool { return s.backlog.routed.len > 0 }

func (r *Restorer) routed(d *decoder) string { return r.rangeOf(&r.s.backlog.routed, d) }
