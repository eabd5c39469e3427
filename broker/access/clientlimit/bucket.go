package clientlimit

import "time"

// delayMax keeps a delay within the range of a time.Duration.
const delayMax = 365 * 24 * time.Hour

// bucket is a token bucket that holds one second's allowance. Unlike a rate.Limiter, it lets a request exceed that, and
// it can be charged after the fact.
type bucket struct {
	rate    float64 // per second; 0 is no limit
	burst   float64 // what it holds if that is more than a second's allowance
	balance float64 // negative after a request above it
	at      time.Time
	// halvedUntil is the end of the client's debt. The bucket fills at half its rate until then.
	halvedUntil time.Time
}

// setRate keeps a negative balance, unless the limit is removed.
func (b *bucket) setRate(now time.Time, perSecond uint64) {
	b.advance(now)
	wasUnlimited := b.rate == 0
	b.rate = float64(perSecond)
	if wasUnlimited || b.balance > b.capacity() {
		b.balance = b.capacity()
	}
}

func (b *bucket) capacity() float64 { return max(b.rate, b.burst) }

func (b *bucket) advance(now time.Time) {
	elapsed := now.Sub(b.at)
	halved := min(max(b.halvedUntil.Sub(b.at), 0), elapsed)
	b.balance = min(b.balance+b.rate*(elapsed-halved/2).Seconds(), b.capacity())
	b.at = now
}

func (b *bucket) take(now time.Time, n int64) {
	b.advance(now)
	b.balance -= float64(n)
}

// delay returns how long a request for n units must wait behind others that ask for the units ahead. One above a
// second's allowance waits for only that much, and the later ones wait for the rest.
func (b *bucket) delay(now time.Time, ahead, n int64) time.Duration {
	b.advance(now)
	missing := float64(ahead) + min(float64(n), b.rate) - b.balance
	if b.rate == 0 || missing <= 0 {
		return 0
	}
	return time.Duration(min(missing/b.rate, delayMax.Seconds()) * float64(time.Second)).Round(time.Microsecond)
}

// secondsFor returns the time that the rate allows for n units.
func (b *bucket) secondsFor(n int64) float64 {
	if b.rate == 0 {
		return 0
	}
	return float64(n) / b.rate
}
