package clientlimit

import "time"

// meterSeconds is the time over which the recent rates are averaged.
const meterSeconds = 5

// meter sums up publishes. The zero value is empty.
type meter struct {
	total   Cost
	seconds [meterSeconds + 1]struct {
		unix int64
		cost Cost
	}
}

func (m *meter) add(now time.Time, c Cost) {
	m.total = m.total.Plus(c)
	s := &m.seconds[uint64(now.Unix())%uint64(len(m.seconds))]
	if s.unix != now.Unix() {
		s.unix, s.cost = now.Unix(), Cost{}
	}
	s.cost = s.cost.Plus(c)
}

// perSecond returns the average of the last whole seconds, rounded up.
func (m *meter) perSecond(now time.Time) Cost {
	sum := Cost{meterSeconds - 1, meterSeconds - 1}
	for _, s := range m.seconds {
		if age := now.Unix() - s.unix; 1 <= age && age <= meterSeconds {
			sum = sum.Plus(s.cost)
		}
	}
	return Cost{sum.Messages / meterSeconds, sum.Bytes / meterSeconds}
}
