package powercut

import (
	"bytes"
	"cmp"
	"errors"
	"math/rand/v2"
	"sync"
	"time"
)

// errIO is the error of every injected failure.
var errIO = errors.New("powercut: input/output error, injected")

// Fault says which writes fail. The zero value is all of them.
type Fault struct {
	// Pattern is in the bytes of those that fail; nil is any.
	Pattern []byte
	// Count is how many writes fail; 0 means all.
	Count int
}

// Stats counts a device's requests since New.
type Stats struct {
	Writes    int   // carried out
	Bytes     int64 // of them
	Flushes   int   // carried out
	Failed    int   // writes and flushes that failed by order
	Unflushed int64 // bytes that no flush has reached now
}

// device is the simulated block device. Each cut starts a new incarnation, and requests of earlier ones fail.
type device struct {
	size     int64
	throttle throttle

	mu          sync.Mutex
	cache       *cache        // guarded by mu
	rng         *rand.Rand    // guarded by mu; what a cut keeps
	incarnation uint64        // guarded by mu
	dead        chan struct{} // guarded by mu; closed by the cut that ends the incarnation
	faults      []Fault       // guarded by mu
	bad         int           // guarded by mu; flushes that are yet to fail
	lies        bool          // guarded by mu; flushes do nothing
	slow        time.Duration // guarded by mu; how much longer writes and flushes take
	stall       chan struct{} // guarded by mu; nil, or closed when the device goes on
	hold        []byte        // guarded by mu; what is in writes that wait for held
	held        chan struct{} // guarded by mu; nil, or closed when they go on
	stats       Stats         // guarded by mu
	broken      error         // guarded by mu; the image could not be written, which was not injected
}

func newDevice(m media, size, cache int64, seed uint64) *device {
	return &device{
		size: size, cache: newCache(m, cache), rng: rand.New(rand.NewPCG(seed, 0)), incarnation: 1, dead: make(chan struct{}),
	}
}

// admit waits while the device is slow or stalled. If it returns nil it holds mu, and the device is neither stalled nor
// cut: no request takes effect after Stall has returned.
func (v *device) admit(incarnation uint64, reads bool) error {
	delayed := reads // reads are never slow
	for {
		v.mu.Lock()
		dead, stall, slow := v.dead, v.stall, v.slow
		over := incarnation != v.incarnation
		if !over && stall == nil && (delayed || slow == 0) {
			return nil
		}
		v.mu.Unlock()
		switch {
		case over:
			return errIO
		case stall != nil:
			select {
			case <-stall:
			case <-dead:
			}
		default:
			delayed = true
			select {
			case <-time.After(slow):
			case <-dead:
			}
		}
	}
}

func (v *device) read(incarnation uint64, b []byte, off int64) error {
	v.throttle.wait(off, len(b))
	if err := v.admit(incarnation, true); err != nil {
		return err
	}
	defer v.mu.Unlock()
	if !v.whole(b, off) {
		return errIO
	}
	return v.mark(v.cache.read(b, off))
}

// holdBack waits while writes like this one are held.
func (v *device) holdBack(data []byte) {
	v.mu.Lock()
	held, dead := v.held, v.dead
	if held != nil && !bytes.Contains(data, v.hold) {
		held = nil
	}
	v.mu.Unlock()
	if held == nil {
		return
	}
	select {
	case <-held:
	case <-dead:
	}
}

// write takes a copy of data.
func (v *device) write(incarnation uint64, data []byte, off int64) error {
	v.holdBack(data)
	v.throttle.wait(off, len(data))
	if err := v.admit(incarnation, false); err != nil {
		return err
	}
	defer v.mu.Unlock()
	switch {
	case !v.whole(data, off):
		return errIO
	case v.refuses(data):
		v.stats.Failed++
		return errIO
	}
	v.stats.Writes++
	v.stats.Bytes += int64(len(data))
	return v.mark(v.cache.write(bytes.Clone(data), off))
}

// mark remembers an error of the real disk, which invalidates the test. The caller holds mu.
func (v *device) mark(err error) error {
	v.broken = cmp.Or(v.broken, err)
	return err
}

// whole reports whether a range consists of whole sectors of the device.
func (v *device) whole(b []byte, off int64) bool {
	return off >= 0 && off%Sector == 0 && len(b)%Sector == 0 && off+int64(len(b)) <= v.size
}

// refuses reports whether an injected fault fails this write. The caller holds mu.
func (v *device) refuses(data []byte) bool {
	for i := range v.faults {
		f := &v.faults[i]
		if !bytes.Contains(data, f.Pattern) {
			continue
		}
		if f.Count > 0 {
			if f.Count--; f.Count == 0 {
				v.faults = append(v.faults[:i], v.faults[i+1:]...)
			}
		}
		return true
	}
	return false
}

func (v *device) flush(incarnation uint64) error {
	if err := v.admit(incarnation, false); err != nil {
		return err
	}
	defer v.mu.Unlock()
	if v.bad > 0 {
		v.bad--
		v.stats.Failed++
		return errIO
	}
	v.stats.Flushes++
	if v.lies {
		return nil
	}
	return v.mark(v.cache.flush())
}

// cut ends the incarnation.
func (v *device) cut(k Keep) Loss {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.incarnation++
	close(v.dead)
	v.dead, v.stall, v.held = make(chan struct{}), nil, nil
	l, err := v.cache.cut(k, v.rng)
	_ = v.mark(err) // Remount and Close tell it
	return l
}

// now is the present incarnation.
func (v *device) now() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.incarnation
}

// order changes the device's faults.
func (v *device) order(change func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change()
}

func (v *device) heal() {
	v.faults, v.bad, v.lies, v.slow = nil, 0, false, 0
	if v.stall != nil {
		close(v.stall)
		v.stall = nil
	}
	if v.held != nil {
		close(v.held)
		v.held = nil
	}
}
