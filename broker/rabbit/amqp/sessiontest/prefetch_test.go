//go:build full

package sessiontest

import "weida/broker/wire/amqp/frame"

// prefetch has the prefetch counts of a channel. It follows the section "Prefetch" of docs/reference/amqp.md. The steps
// avoid the cases in which the time between two methods decides.
type prefetch struct {
	global   int
	next     int  // the count of the next consumer
	former   int  // the count before next
	taken    bool // a consumer has begun with next
	waiting  bool // next applies to the running consumers, unless a basic.consume follows
	adjusted bool // a count has been applied to running consumers
	undoable bool // next is the first such count
}

// span is the lowest and the highest value that a prefetch count has had in a round.
type span struct{ low, high int }

func (v *span) include(count int) { *v = span{min(v.low, count), max(v.high, count)} }

// mayConsume reports whether the effect of a basic.qos and a basic.consume can be foreseen.
func (ch *channel) mayConsume() bool { return !ch.prefetch.waiting && !ch.conn.stalled }

// preparesConsumer reports whether a publish could now delay a basic.consume until its count has been applied to the
// running consumers.
func (ch *channel) preparesConsumer() bool {
	_, asks := ch.request.(*frame.BasicQos)
	return asks && ch.prefetch.waiting
}

// take returns the count of a new consumer.
func (p *prefetch) take() int {
	p.taken = true
	p.waiting = false
	return p.next
}

func (s *session) anyCount() int { return oneOf(s, 1, 1, 2, 3, 5, 20, 40, unlimited) }

func (s *session) changePrefetch() {
	ch := pick(s, s.channels, (*channel).mayConsume)
	if ch != nil {
		s.setPrefetch(ch, s.anyCount())
	}
}

func (s *session) setPrefetch(ch *channel, count int) {
	p := &ch.prefetch
	running := filter(s.limitedOn(ch), (*consumer).running)
	restores := p.taken && count == p.former && count != unlimited
	atOnce := p.adjusted && count <= 2*p.next && p.next <= 2*count
	*p = prefetch{global: p.global, next: count, former: p.next, adjusted: p.adjusted}
	if !restores {
		for _, k := range running {
			k.round.lowered = k.round.lowered || count < k.round.limit.high
			k.round.limit.include(count)
			if atOnce {
				k.limit = count
			}
			p.waiting = !atOnce
		}
	}
	ch.round.global.include(unlimited)
	s.call(ch, &frame.BasicQos{PrefetchCount: uint16(count % unlimited)})
	p.global = unlimited
}

// applyWaitingPrefetch gives the running consumers a count that no basic.consume has followed.
func (s *session) applyWaitingPrefetch(ch *channel) {
	p := &ch.prefetch
	if !p.waiting {
		return
	}
	for _, k := range s.limitedOn(ch) {
		k.limit = p.next
	}
	p.waiting = false
	p.undoable = !p.adjusted
	p.adjusted = true
}

func (s *session) changeGlobalPrefetch() {
	ch, count := pick(s, s.channels, func(ch *channel) bool { return !ch.hasRead }), s.anyCount()
	if ch == nil {
		return
	}
	for _, k := range s.limitedOn(ch) {
		k.round.lowered = k.round.lowered || count < ch.prefetch.global || (k.shares && count != unlimited)
	}
	ch.round.global.include(count)
	s.call(ch, &frame.BasicQos{PrefetchCount: uint16(count % unlimited), Global: true})
	ch.prefetch.global = count
}

// checkPrefetch is called for each delivery that a consumer has to settle.
func (s *session) checkPrefetch(k *consumer) {
	if k.held() > k.round.limit.high {
		s.failf("%s holds %d messages with a prefetch count of %d", k.tag, k.held(), k.round.limit.high)
	}
	if k.ch.held() > k.ch.round.global.high {
		s.failf("%s holds %d messages with a global prefetch count of %d", k.ch.name, k.ch.held(), k.ch.round.global.high)
	}
}
