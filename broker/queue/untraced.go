package queue

// A repeat of a key or a sequence may have other trace headers than the first publish. The queue therefore remembers
// Command.UntracedDigest where there is one. It compares a repeat by both digests, because it may have stored the first
// publish below the cluster version of UntracedDigest.

func (c *Command) traced() bool { return c.UntracedDigest != [digestBytes]byte{} }

// lastingDigest returns the digest that the queue remembers of a publish.
func (c *Command) lastingDigest() (digest [16]byte) {
	if !c.traced() {
		return c.Digest
	}
	copy(digest[:], c.UntracedDigest[:])
	return digest
}

// repeats reports whether a publish has a remembered digest.
func (c *Command) repeats(first [digestBytes]byte) bool {
	return first == [digestBytes]byte(c.Digest[:]) || c.traced() && first == c.UntracedDigest
}

func (r *Restorer) untraced(d *decoder) string {
	if d.Uint() != 1 || r.s.keys.untraced {
		return "the flag is not 1, or is repeated"
	}
	r.s.keys.untraced = true
	return ""
}
