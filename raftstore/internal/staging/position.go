package staging

import "weida/segment"

// streamPosition tells a body that is on its way from one that will not come unrequested. A leader sends its inline
// bodies on one stream, in the order of their refs, which is also the order of the log.
type streamPosition struct {
	passed segment.BodyRef // the highest ref that has arrived or was reported absent
	taken  segment.BodyRef // of the last inline body that went into the log with its entry
	resent segment.Index   // entries up to here come without their bodies
	behind bool            // a missing body that needs a request was found since the last call of Requests
}

func (p *streamPosition) pass(ref segment.BodyRef) {
	if p.passed.Less(ref) {
		p.passed = ref
	}
}

// duplicate reports whether a body belongs to an entry that was stored before.
func (p *streamPosition) duplicate(ref segment.BodyRef) bool {
	return ref.Term == p.taken.Term && ref.Seq <= p.taken.Seq
}

// missing takes the claim of an inline body that has not arrived, and makes it due if the body is not on its way.
func (p *streamPosition) missing(c *claim, now uint64) {
	if c.expected && (c.index <= p.resent || !p.passed.Less(c.body.Ref)) {
		c.expected, c.due = false, now
	}
	p.behind = p.behind || !c.expected
}

// Resent says that the leader sends the entries up to i without their bodies. It applies to the next calls of Ready.
func (a *Area) Resent(i segment.Index) { a.position.resent = i }

// Behind reports whether Ready has missed a body that needs a request, since the last call of Requests.
func (a *Area) Behind() bool { return a.position.behind }
