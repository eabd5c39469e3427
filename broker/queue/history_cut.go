package queue

import "math"

// cutBlocksMax limits the blocks that one command cuts. NextDeadline reports that a Tick must cut more.
const cutBlocksMax = 64

// nextCut returns the queue time from which the oldest block must go, or math.MaxUint64. h may be nil.
func (h *history) nextCut(p *Policy, c *clock) uint64 {
	if h == nil {
		return math.MaxUint64
	}
	switch first, b, ok := h.oldest(); {
	case !ok:
	case first+b.count <= h.first, p.HistoryBytes != 0 && h.bytes-b.bytes >= p.HistoryBytes:
		return c.now
	case p.HistoryAge != 0:
		return c.now + uint64(max(b.newest+int64(min(p.HistoryAge, durationMax))-h.time(c), 0))
	}
	return math.MaxUint64
}

// cutHistory drops the oldest blocks that the policy does not keep. A history that has been turned off takes messages
// until its last block is gone, so that it always owns all bodies from some offset on.
func (s *State) cutHistory(out []Effect) []Effect {
	h := s.history
	if h == nil {
		return out
	}
	if !s.KeepsHistory() {
		h.first = s.backlog.next
	}
	for n := 0; n < cutBlocksMax && h.nextCut(&s.policy, &s.clock) <= s.clock.now; n++ {
		out = h.cutOldest(&s.backlog.present, out)
	}
	if h.messages == 0 && !s.KeepsHistory() {
		s.history = nil
	}
	return out
}

func (h *history) cutOldest(present *messages, out []Effect) []Effect {
	if h.closed.len == 0 {
		h.closeBlock()
	}
	first, b, _ := h.closed.first()
	treeDelete(&h.closed, first)
	treeDelete(&h.unstored, first)
	h.bytes -= b.bytes
	h.messages -= b.count
	h.cutWall = max(h.cutWall, b.lastWall)
	out = b.free(first, present, out)
	if h.messages > 0 {
		h.first = max(h.first, h.ownsFrom())
	} else { // the open block has only the indexes of blocks that are gone
		h.first = first + b.count
		out = new(h.open.row()).free(h.first, present, out)
		h.open = openBlock{}
	}
	h.epochs = h.epochs[max(h.epochs.before(h.first), 0):]
	return out
}

// cutBefore applies a CutHistory.
func (s *State) cutBefore(c *Command, out []Effect) []Effect {
	before, at := s.History(), len(out)
	out = append(out, Effect{Kind: Purged})
	if before.Kept {
		s.history.first = max(before.First, min(c.Offset, before.End))
		out = s.cutHistory(out)
		if c.Origin != nil {
			s.setOrigin(*c.Origin)
		}
		out[at].Left = s.History().Messages
		out[at].Count = before.Messages - min(out[at].Left, before.Messages)
	}
	return out
}

// assume is told of queue time that only one node's wall clock has supplied. It does not count if it would cut the
// whole history. h may be nil.
func (h *history) assume(ms uint64, p *Policy) {
	if h != nil && (p.HistoryAge == 0 || ms >= p.HistoryAge) {
		h.uncounted += ms
	}
}

// discardHistory is Discard for history. It cuts the oldest blocks that have lost all their bodies. Any other block
// only gives up the bodies that are missing, and readers are told of those gaps.
func (s *State) discardHistory(stored storedRun, out []Effect) []Effect {
	h := s.history
	if h == nil {
		return out
	}
	leading := true
	h.freeze().blocksFrom(0, func(first uint64, b *block) bool {
		left := openBlock{block: *b, growing: blockDetails{index: b.details().index}}
		left.run, left.more = bodyRun{}, nil
		at := len(out)
		for run := range b.runs {
			for run.n > 0 {
				k, ok := stored(run.first, run.n, nil)
				if ok {
					left.own(run.first)
					left.run.n += k - 1
				} else {
					out = joinFreed(bodyRun{run.first, k}.free(out), at)
				}
				run.first.Seq, run.n = run.first.Seq+k, run.n-k
			}
		}
		for _, body := range b.details().large {
			if _, ok := stored(body.ref, 1, body.Large); !ok {
				out = bodyRun{body.ref, 1}.free(out)
			} else {
				left.growing.large = append(left.growing.large, body)
			}
		}
		if leading = leading && left.run.n == 0 && len(left.growing.large) == 0; leading {
			h.first = max(h.first, first+b.count)
		}
		if _, closed := h.closed.get(first); closed && b.count > 0 {
			treePut(&h.closed, first, left.row())
		} else {
			h.open.block, h.open.growing = left.block, left.growing
		}
		return true
	})
	return s.cutHistory(out)
}
