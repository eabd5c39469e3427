package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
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
	addPeers := func() {
		for i := range f.Peers {
			p := &f.Peers[i]
			add("peer "+cmp.Or(p.Name, p.Address), peer(p, f.Running.Held || f.Remote))
		}
	}
	if f.Remote {
		add("versions of peers", peerVersions(&f.Builds))
		addPeers()
		return list
	}
	add("node", node(f))
	add("kernel", kernel(&f.Kernel))
	add("file system", fileSystem(&f.Mount))
	add("mount options", mountOptions(&f.Mount))
	add("own file system", ownFileSystem(&f.Mount))
	add("flush method", flushMethod(&f.FlushMethod))
	add("write cache", writeCache(&f.Devices))
	add("flush honesty", flushHonesty(&f.Flush, &f.Devices))
	add("flush speed", flushSpeed(&f.Flush))
	add("preallocation", preallocation(&f.Allocate))
	add("space", space(&f.Space))
	add("inodes", inodes(&f.Space))
	add("open files", openFiles(&f.Files))
	add("memory", memory(&f.Memory))
	add("watermark file", watermarkFile(&f.Watermark))
	add("UDP buffers", udpBuffers(&f.UDP))
	add("clock", clock(&f.Clock))
	add("clock jumps", clockJumps(&f.Clock))
	add("owner", owner(&f.Access))
	add("permissions", permissions(&f.Access))
	add("store", store(&f.Store))
	add("version", version(&f.Builds))
	add("versions of peers", peerVersions(&f.Builds))
	add("key", key(&f.Key, f.At))
	add("seeds", seeds(&f.Seeds, &f.Key))
	for i := range f.Ports {
		add("port "+f.Ports[i].Network, port(&f.Ports[i]))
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
func size(n uint64) string {
	v, unit := float64(n), 0
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for v >= 1024 && unit < len(units)-1 {
		v, unit = v/1024, unit+1
	}
	if unit == 0 {
		return fmt.Sprintf("%d B", n)
	}
	return fmt.Sprintf("%.1f %s", v, units[unit])
}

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
