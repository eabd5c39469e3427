package queue

// The headers of a dead letter name its origin, and any producer can write such headers. A redrive follows them only
// if a mover or an admin wrote them. The producer id identifies a mover's messages. backlog.trustedOrigins lists those
// of admins.

// hasTrustedOrigin reports whether a mover or an admin wrote the headers of a present message.
func (b *backlog) hasTrustedOrigin(offset uint64, producer string) bool {
	return (IsMover(producer) && !isDueMover(producer)) || b.trustedOrigins.has(offset)
}

func (r *Restorer) origins(d *decoder) string { return r.rangeOf(&r.s.backlog.trustedOrigins, d) }
