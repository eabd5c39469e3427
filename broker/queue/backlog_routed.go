package queue

import "slices"

// A stored message names its exchange in a header, and any producer can write that header. backlog.routed lists the
// messages for which a node has written it. Only those may be routed again.
//
// The list is cleared when the last consumer leaves, unless that was suspended. Its queue has then taken messages for
// seconds after the consumer was gone. Any other backlog belongs to its consumer, who may return for it.

// HasRouted reports whether any present message was published with Command.Routed.
func (s *State) HasRouted() bool { return s.backlog.routed.len > 0 }

func (sub *subscription) consumes() bool { return sub.counted && !sub.poll }

// allPresent reports whether there are consumers, and none of them is suspended.
func (t *subscriptionTable) allPresent() bool {
	return slices.ContainsFunc(t.list, (*subscription).consumes) &&
		!slices.ContainsFunc(t.list, func(sub *subscription) bool { return sub.suspended && sub.isConsumer() })
}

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
