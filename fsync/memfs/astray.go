package memfs

import (
	"maps"
	"slices"
)

// strays holds the latest content of the sectors that were unflushed at a power cut. A misdirected write puts one of
// them at the position of another, in any file, instead of or in addition to its own position. Flushed bytes are never
// changed, even in a partly flushed sector.
type strays struct {
	list []sector
	seen map[*inode]bool
	hits int // sectors that received a misdirected write
}

// One in strayOnce unflushed sectors receives a misdirected write.
const strayOnce = 2

// gather collects the unflushed sectors of a file or a directory tree, in a deterministic order.
func (s *strays) gather(n *inode) {
	if s.seen[n] {
		return
	}
	s.seen[n] = true
	if n.dir != nil {
		for _, name := range slices.Sorted(maps.Keys(n.dir.cur)) {
			s.gather(n.dir.cur[name])
		}
		return
	}
	for _, i := range slices.Sorted(slices.Values(n.dirty)) {
		for k := range sectors {
			if n.state[i].dirty&(1<<k) != 0 {
				s.list = append(s.list, sector(sectorOf(n.cur[i], k)))
			}
		}
	}
}

// stray decides whether the unflushed sector k receives a misdirected write, and returns its content if so. was is the
// flushed content of its block.
func (c *cut) stray(was *block, k int) ([]byte, bool) {
	s := c.strays
	if s == nil || len(s.list) == 0 || c.rng.IntN(strayOnce) > 0 || sector(sectorOf(was, k)) != (sector{}) {
		return nil, false
	}
	s.hits++
	return s.list[c.rng.IntN(len(s.list))][:], true
}

// Astray returns the number of misdirected sector writes in all power cuts so far.
func (m *FS) Astray() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.astray
}
