package slownode

import (
	"context"
	"sync"
	"time"

	"weida/internal/host/wait"
)

const (
	// A sample is sleeps until sampleTime has passed. Their length is no multiple of a container's usual period of 100 ms,
	// so a process that uses up its quota wakes late.
	sleepTime  = 110 * time.Millisecond
	sampleTime = 9 * sleepTime
	// After a sample without any sign of pauses, the sleeps are longer. An idle node spends most of its time on waking.
	calmSleepTime = 3 * sleepTime
	// A sample shows pauses if the sleeps that end later than lateMin add up to pausedPercent of its time.
	lateMin       = 20 * time.Millisecond
	pausedPercent = 30
	// The throttling is read only after a sample in which a sleep has ended later than this. An idle node reads none.
	throttledLateMin = 5 * time.Millisecond
	// A sample shows a lossy link if that has sent packetsMin packets, and has lost lossPercent of them.
	packetsMin  = 10
	lossPercent = 5

	// reportLifetime is how long a peer's report counts, and how long an exchange may take.
	reportLifetime = 5 * time.Second
)

// Packets counts what a link has sent and lost since it came up.
type Packets struct{ Sent, Lost int64 }

// Monitor watches one node. Set its exported fields, and call Run. Any goroutine may call the other methods.
type Monitor struct {
	Self uint64
	// Links returns the links that are up, by node number.
	Links func() map[uint64]Packets
	// Exchange calls Receive on another node.
	Exchange func(ctx context.Context, to uint64, own Report) (Report, error)
	// Changed is called when the node turns slow or recovers.
	Changed func(Sign)

	mu       sync.Mutex
	own      Report              // guarded by mu; not changed in place
	received map[uint64]received // guarded by mu
	sign     Sign                // guarded by mu
}

type received struct {
	Report
	at time.Time
}

// link is the state of one link at the last sample.
type link struct {
	Packets
	lossy history
}

// Sign returns how the node is slow, or "".
func (m *Monitor) Sign() Sign {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sign
}

// Receive records another node's report, and returns this node's.
func (m *Monitor) Receive(from uint64, r Report) Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.received == nil {
		m.received = make(map[uint64]received)
	}
	m.received[from] = received{r, time.Now()}
	return m.own
}

// Run samples until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var exchanges sync.WaitGroup
	defer exchanges.Wait()
	var paused history
	var limits throttle
	var links map[uint64]link
	j := judge{self: m.Self}
	for each := sleepTime; ; {
		late, latest := sleep(ctx, each)
		if ctx.Err() != nil {
			return
		}
		if latest > throttledLateMin && limits.update(readThrottling(), time.Now()) {
			late = true
		}
		paused, links = paused.add(late), sampleLinks(links, m.Links())
		if each = sleepTime; latest <= throttledLateMin && paused == 0 {
			each = calmSleepTime
		}
		own := Report{Paused: paused.count(), Lossy: make(map[uint64]int)}
		for peer, l := range links {
			own.Lossy[peer] = l.lossy.count()
		}
		if own.suspicious() {
			for peer := range links {
				exchanges.Go(func() { m.exchange(ctx, peer, own) })
			}
		}
		if sign, changed := m.decide(&j, own); changed {
			m.Changed(sign)
		}
	}
}

// sleep lets the time of one sample pass, and reports whether the sample shows pauses. latest is the most by
// which a sleep has ended late.
func sleep(ctx context.Context, each time.Duration) (paused bool, latest time.Duration) {
	var lost time.Duration
	start := time.Now()
	for time.Since(start) < sampleTime {
		began := time.Now()
		if !wait.Sleep(ctx, each) {
			return false, 0
		}
		late := time.Since(began) - each
		if latest = max(latest, late); late > lateMin {
			lost += late
		}
	}
	return 100*lost >= pausedPercent*time.Since(start), latest
}

// sampleLinks adds a sample to each link. A link that has been down starts again.
func sampleLinks(before map[uint64]link, now map[uint64]Packets) map[uint64]link {
	links := make(map[uint64]link, len(now))
	for peer, p := range now {
		was, known := before[peer]
		sent, lost := p.Sent-was.Sent, p.Lost-was.Lost
		if !known || sent < 0 {
			links[peer] = link{Packets: p}
			continue
		}
		links[peer] = link{p, was.lossy.add(sent >= packetsMin && 100*lost >= lossPercent*sent)}
	}
	return links
}

func (m *Monitor) exchange(ctx context.Context, peer uint64, own Report) {
	ctx, cancel := context.WithTimeout(ctx, reportLifetime)
	defer cancel()
	if r, err := m.Exchange(ctx, peer, own); err == nil { // a peer that does not answer is left out of the comparison
		m.Receive(peer, r)
	}
}

// decide stores this node's report, and judges it.
func (m *Monitor) decide(j *judge, own Report) (_ Sign, changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	reports := map[uint64]Report{m.Self: own}
	for peer, r := range m.received {
		if time.Since(r.at) < reportLifetime {
			reports[peer] = r.Report
		}
	}
	was := m.sign
	m.own, m.sign = own, j.update(reports, time.Now())
	return m.sign, m.sign != was
}
