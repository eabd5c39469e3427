package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/api/wording"
)

// Verdict is the result of one check.
type Verdict string

// The verdicts.
const (
	OK      Verdict = "ok"
	Warn    Verdict = "warn"    // the node works, but is slower or less safe than it could be
	Fail    Verdict = "fail"    // the node will not work, or acknowledged messages may be lost
	Skipped Verdict = "skipped" // the check did not run; Found says why
)

// Check is one finding and its remedy. Do is empty if no action is needed.
type Check struct {
	Name    string  `json:"name"`
	Verdict Verdict `json:"verdict"`
	Found   string  `json:"found"`
	Do      string  `json:"do"`
}

func ok(found string, args ...any) Check {
	return Check{Verdict: OK, Found: fmt.Sprintf(found, args...)}
}

func skipped(why string) Check { return Check{Verdict: Skipped, Found: why} }

func warn(do, found string, args ...any) Check {
	return Check{"", Warn, fmt.Sprintf(found, args...), do}
}

func fail(do, found string, args ...any) Check {
	return Check{"", Fail, fmt.Sprintf(found, args...), do}
}

// Judge evaluates the facts. It is a pure function. Each check appears once, in a fixed order, and each peer and port
// has its own.
func Judge(f *Facts) []Check {
	var list []Check
	add := func(name string, c Check) {
		c.Name = name
		list = append(list, c)
	}
	// probed adds a check whose probe may not have run. It is then skipped with the reason.
	probed := func(name, why string, c Check) {
		if why != "" {
			c = skipped(why)
		}
		add(name, c)
	}
	addPeers := func() {
		for i := range f.Peers {
			p := &f.Peers[i]
			probed("peer "+cmp.Or(p.Name, p.Address), p.Why, peer(p, f.Running.Held || f.Remote))
		}
	}
	if f.Remote {
		add("versions of peers", peerVersions(&f.Builds))
		addPeers()
		return list
	}
	add("node", node(f))
	add("kernel", kernel(&f.Kernel))
	probed("file system", f.Mount.Why, fileSystem(&f.Mount))
	probed("mount options", f.Mount.Why, mountOptions(&f.Mount))
	probed("own file system", f.Mount.Why, ownFileSystem(&f.Mount))
	probed("flush method", f.FlushMethod.Why, flushMethod(&f.FlushMethod))
	probed("write cache", f.Devices.Why, writeCache(&f.Devices))
	probed("flush honesty", f.Flush.Why, flushHonesty(&f.Flush, f.Mount.Type, &f.Devices))
	probed("flush speed", f.Flush.Why, flushSpeed(&f.Flush))
	probed("volume limits", f.Volume.Why, volumeLimits(&f.Volume, lacksRedo(f)))
	add("redo file", redoFile(f))
	probed("preallocation", f.Allocate.Why, preallocation(&f.Allocate))
	probed("space", f.Space.Why, space(&f.Space, f.Redo && !f.Running.Held))
	probed("inodes", f.Space.Why, inodes(&f.Space))
	probed("open files", f.Files.Why, openFiles(&f.Files))
	probed("memory", f.Memory.Why, memory(&f.Memory))
	add("watermark file", watermarkFile(&f.Watermark))
	probed("UDP buffers", f.UDP.Why, udpBuffers(&f.UDP))
	probed("clock", f.Clock.Why, clock(&f.Clock))
	probed("clock jumps", f.Clock.Why, clockJumps(&f.Clock))
	probed("owner", f.Access.Why, owner(&f.Access))
	probed("permissions", f.Access.Why, permissions(&f.Access))
	probed("store", f.Store.Why, store(&f.Store))
	add("version", version(&f.Builds))
	add("versions of peers", peerVersions(&f.Builds))
	probed("key", f.Key.Why, key(&f.Key, f.At))
	if c := f.Certificate; c != nil {
		probed("certificate", c.Why, certificate(c))
	}
	probed("seeds", f.Seeds.Why, seeds(&f.Seeds, &f.Key))
	for i := range f.Ports {
		probed("port "+f.Ports[i].Network, f.Ports[i].Why, port(&f.Ports[i]))
	}
	addPeers()
	return list
}

// WorstFirst returns the checks sorted by verdict, worst first.
func WorstFirst(list []Check) []Check {
	order := []Verdict{Fail, Warn, Skipped, OK}
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b Check) int {
		return cmp.Compare(slices.Index(order, a.Verdict), slices.Index(order, b.Verdict))
	})
	return list
}

// Counts counts checks by verdict.
func Counts(list []Check) map[Verdict]int {
	counts := map[Verdict]int{OK: 0, Warn: 0, Fail: 0, Skipped: 0}
	for _, c := range list {
		counts[c.Verdict]++
	}
	return counts
}

// size formats a byte count.
func size(n uint64) string { return wording.Size(n) }

// micros formats a time given in microseconds.
func micros(us float64) string {
	switch {
	case us < 1000:
		return fmt.Sprintf("%.0f µs", us)
	case us < 1e6:
		return fmt.Sprintf("%.2f ms", us/1000)
	}
	return fmt.Sprintf("%.1f s", us/1e6)
}

func span(d time.Duration) string { return micros(float64(d.Nanoseconds()) / 1000) }

// commas joins words.
func commas(words []string) string { return strings.Join(words, ", ") }
