package queue

// backlogBodies yields the bodies that the backlog owns, as n uniform messages that start with m. It reports whether
// yield wants more.
func (s *State) backlogBodies(yield func(n uint64, m message) bool) bool {
	end, more := s.history.ownsFrom(), true
	s.backlog.present.stretches(0, func(offset, n uint64, m message) bool {
		more = offset >= end || yield(min(n, end-offset), m)
		return more && offset < end
	})
	return more
}

// inlineBodies yields the inline bodies of a history, which may be nil. It reports whether yield wants more.
func (h *history) inlineBodies(yield func(bodyRun) bool) bool {
	more := true
	if h != nil {
		h.blocksFrom(0, func(_ uint64, b *block) bool {
			b.runs(func(run bodyRun) bool {
				more = yield(run)
				return more
			})
			return more
		})
	}
	return more
}

// largeBodies yields the large bodies of a history, which may be nil.
func (h *history) largeBodies(yield func(Ref, Large) bool) {
	if h == nil {
		return
	}
	h.blocksFrom(0, func(_ uint64, b *block) bool {
		for _, body := range b.details().large {
			if !yield(body.ref, *body.Large) {
				return false
			}
		}
		return true
	})
}

// Bodies yields every body that the state holds. Without history, they are in order of offset.
func (s *State) Bodies(yield func(Ref) bool) {
	each := func(run bodyRun) bool {
		for ref := run.first; ref != run.end(); ref.Seq++ {
			if !yield(ref) {
				return false
			}
		}
		return true
	}
	if s.backlogBodies(func(n uint64, m message) bool { return each(bodyRun{m.ref, n}) }) &&
		s.history.inlineBodies(each) {
		s.history.largeBodies(func(ref Ref, _ Large) bool { return yield(ref) })
	}
}

// BodyRuns yields the refs of the queue's inline bodies as runs of n consecutive refs in one term.
func (v *View) BodyRuns(yield func(first Ref, n uint64) bool) {
	var last bodyRun
	join := func(run bodyRun) bool {
		if last.n > 0 && run.first == last.end() {
			last.n += run.n
			return true
		}
		more := last.n == 0 || yield(last.first, last.n)
		last = run
		return more
	}
	if v.s.backlogBodies(func(n uint64, m message) bool { return m.large != nil || join(bodyRun{m.ref, n}) }) &&
		v.s.history.inlineBodies(join) && last.n > 0 {
		yield(last.first, last.n)
	}
}

// LargeBodies yields the queue's large bodies, in order of offset.
func (v *View) LargeBodies(yield func(Ref, Large) bool) {
	if v.s.backlogBodies(func(_ uint64, m message) bool { return m.large == nil || yield(m.ref, *m.large) }) {
		v.s.history.largeBodies(yield)
	}
}
