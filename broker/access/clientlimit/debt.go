package clientlimit

import "time"

// debtOverhead is what a message counts in a debt beyond its size, in bytes. A debt thus also bounds small messages.
const debtOverhead = 1 << 10

// debt is what a client has published beyond its rates. Half of the rates repay it, so that the client's other
// publishes go on. The zero value is none.
type debt struct {
	bytes      float64 // as of since; they fall evenly to 0
	since, end time.Time
}

func (d *debt) left(now time.Time) float64 {
	if !now.Before(d.end) {
		return 0
	}
	return d.bytes * d.end.Sub(now).Seconds() / d.end.Sub(d.since).Seconds()
}

// add adds bytes whose repayment takes some seconds.
func (d *debt) add(now time.Time, bytes int64, seconds float64) {
	seconds += max(d.end.Sub(now), 0).Seconds()
	*d = debt{
		bytes: d.left(now) + float64(bytes), since: now,
		end: now.Add(time.Duration(min(seconds, delayMax.Seconds()) * float64(time.Second))),
	}
}

// Borrow counts a cost without a wait, unless the client has debtMax bytes of debt. It reports whether it has done so.
func (a *Account) Borrow(c Cost, debtMax int64) bool {
	if !a.Limited() {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if a.debt.left(now) >= float64(debtMax) {
		return false
	}
	atFullRates := max(a.messages.secondsFor(c.Messages), a.bytes.secondsFor(c.Bytes))
	a.debt.add(now, c.Bytes+c.Messages*debtOverhead, 2*atFullRates)
	a.followDebtLocked(now)
	a.published.add(now, c)
	return true
}

// followDebtLocked halves the rates until the debt's end.
func (a *Account) followDebtLocked(now time.Time) {
	for _, b := range []*bucket{&a.messages, &a.bytes} {
		b.advance(now)
		b.halvedUntil = a.debt.end
	}
}
