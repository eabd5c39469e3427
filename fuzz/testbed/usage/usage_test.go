package usage

import (
	"os"
	"testing"
	"time"
)

// The CPU time of this process rises when it works, and the machine's CPU time includes it.
func TestUsage(t *testing.T) {
	const tick = 10 * time.Millisecond
	read := func() (p Process, busy, all time.Duration) {
		p, err := Of(os.Getpid())
		if err == nil {
			busy, all, err = Machine()
		}
		if err != nil {
			t.Fatal(err)
		}
		return p, busy, all
	}
	before, busyBefore, allBefore := read()
	p, busy, all := read()
	for p.CPU-before.CPU < 5*tick {
		p, busy, all = read()
	}
	// The kernel counts the two in different places, a tick apart.
	if used := p.CPU - before.CPU; busy-busyBefore < used-2*tick || all-allBefore < busy-busyBefore {
		t.Errorf("this process used %v, the machine %v of %v", used, busy-busyBefore, all-allBefore)
	}
	if p.RSS < 1<<20 || p.PeakRSS < p.RSS {
		t.Errorf("%+v", p)
	}
}
