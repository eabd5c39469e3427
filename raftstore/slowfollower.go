package raftstore

const (
	// delayScoreMax is the score at which a follower is no longer waited for: after two ticks without a commit, or
	// seven with few.
	delayScoreMax = 7
	// slowTicks is how long a follower is then not waited for.
	slowTicks = 5 * ticksPerSecond
)

// delayScore tells a follower that is much slower than the majority from one that is briefly delayed. A tick adds to
// the score if proposals wait for the follower, a majority is idle, and the commitRate is low. Any other tick takes
// away twice as much.
type delayScore struct {
	score int64
	at    int64 // tick of the last addition
	until int64 // tick until which the score counts as exceeded
}

// add notes a tick at which proposals wait for the follower while a majority is idle. rate is that of the groups which
// the follower limits.
func (d *delayScore) add(now int64, rate *commitRate) {
	if now == d.at || d.exceeded(now) || !rate.low(now) {
		return
	}
	d.score = max(0, d.score-2*(now-d.at-1)) + 1
	if rate.last == 0 {
		d.score += 3
	}
	if d.at = now; d.score >= delayScoreMax {
		d.score, d.until = 0, now+slowTicks
	}
}

func (d *delayScore) exceeded(now int64) bool { return now < d.until }

// commitRate measures the cost of the bodies that are committed per tick, and remembers what the majority has shown it
// can do.
type commitRate struct {
	tick    int64
	current int64 // in that tick
	last    int64 // in the tick before
	peak    int64
	limited bool // a follower limited the rate in that tick, so the peak does not decay
}

func (r *commitRate) add(now, cost int64) {
	if now != r.tick {
		if !r.limited {
			r.peak -= r.peak / 16
		}
		r.peak, r.last = max(r.peak, r.current), r.current
		if now > r.tick+1 {
			r.last = 0
		}
		r.tick, r.current, r.limited = now, 0, false
	}
	r.current += cost
}

// low is called while a follower limits the rate. It reports whether the last tick had at most a quarter of the peak.
func (r *commitRate) low(now int64) bool {
	r.add(now, 0)
	r.limited = true
	return r.last <= r.peak/4
}
