package queue

import "encoding/binary"

// CheckClaim says why a Claim would be refused now as Fenced or UnknownProducer, or 0. Only a Claim that resumes is
// refused for these reasons.
func (s *State) CheckClaim(c Command) Reason {
	if c.Resume == 0 {
		return 0
	}
	slot, ok := s.slots[c.Producer]
	if !ok {
		return UnknownProducer
	}
	p, _ := s.producers.get(slot)
	switch {
	case p.identity != c.Identity: // the id was retired, and another identity registered it
		return UnknownProducer
	case p.epoch != 0 && p.instance != c.Instance:
		return Fenced
	case p.epoch == 0 && p.next() > c.Resume: // no holder is recorded, but somebody else has published
		return Fenced
	}
	return 0
}

// claim registers a producer and makes the command's instance its holder.
func (s *State) claim(c Command, out []Effect) []Effect {
	if reason := s.CheckClaim(c); reason != 0 {
		return append(out, Effect{Kind: Refused, Reason: reason, Session: c.Session})
	}
	out = s.register(c, out)
	e := &out[len(out)-1]
	if e.Kind != Registered {
		return out
	}
	p := s.producer(e.Slot)
	if p.epoch == 0 {
		s.claimed++
	}
	if c.Instance == 0 || c.Instance != p.instance {
		p.epoch++
	}
	p.instance, e.Epoch = c.Instance, p.epoch
	return out
}

// claims writes the last list of a snapshot of version 3.
func (w *pieces) claims(s *State) {
	if s.claimed == 0 {
		return
	}
	w.b = binary.AppendUvarint(w.b, uint64(s.claimed))
	s.producers.from(0, func(slot uint64, at **producer) bool {
		p := *at
		if p.epoch == 0 {
			return true
		}
		w.b = appendNumbers(w.b, slot, p.epoch, p.instance, uint64(len(p.digests)))
		for _, d := range p.digests {
			w.b = binary.BigEndian.AppendUint64(w.b, d)
			w.more()
		}
		return w.more()
	})
}

func (r *Restorer) claimsCount(d *decoder) {
	n := d.uint()
	switch {
	case d.err != nil:
	case n == 0 || n > uint64(len(r.s.slots)):
		d.fail("version 3 with no claims, or with more claims than producers")
	default:
		r.left, r.slot = n, 0
		r.nextClaim()
	}
}

func (r *Restorer) nextClaim() {
	r.step = (*Restorer).claim
	if r.left == 0 {
		r.step, r.ended = (*Restorer).end, true
	}
}

func (r *Restorer) claim(d *decoder) {
	slot, epoch, instance, n := d.uint(), d.uint(), d.uint(), d.uint()
	if d.err != nil {
		return
	}
	p := r.s.producer(slot)
	switch {
	case slot <= r.slot || p == nil || p.retired:
		d.fail("a claim that is out of order or has no registered producer")
		return
	case epoch == 0 || epoch > offsetMax || n > SequencesMax:
		d.fail("a claim beyond its bounds")
		return
	}
	p.epoch, p.instance = epoch, instance
	r.s.claimed++
	r.slot, r.inner = slot, n
	r.left--
	if r.step = (*Restorer).digest; n == 0 {
		r.nextClaim()
	}
}

func (r *Restorer) digest(d *decoder) {
	b := d.take(digestBytes)
	if d.err != nil {
		return
	}
	p, digest := r.s.producer(r.slot), binary.BigEndian.Uint64(b)
	_, known := p.find(p.low + uint64(len(p.digests)))
	switch {
	case digest != 0 && !known:
		d.fail("a digest of a sequence that is not remembered")
		return
	case digest == 0 && r.inner == 1:
		d.fail("a list of digests that ends with an empty one")
		return
	}
	p.digests = append(p.digests, digest)
	if r.inner--; r.inner == 0 {
		r.nextClaim()
	}
}
