package engine

import "sync"

// cutTimesMax limits the marks of a queue.
const cutTimesMax = 256

// cutTimes remembers when the messages that this replica has cut were published. The state has only the latest of
// those times, so without it every cut message would count as missed by a reader that begins at an earlier time.
type cutTimes struct {
	mu    sync.Mutex
	marks []cutMark // guarded by mu; in rising order
}

// cutMark says that no message below an offset has a later wall time.
type cutMark struct {
	offset uint64
	wall   int64
}

// add appends a mark. A full list first loses every other mark of its older half.
func (c *cutTimes) add(mark cutMark) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.marks) == cutTimesMax {
		for i := range cutTimesMax / 4 {
			c.marks[i] = c.marks[2*i]
		}
		c.marks = append(c.marks[:cutTimesMax/4], c.marks[cutTimesMax/2:]...)
	}
	c.marks = append(c.marks, mark)
}

// before returns the highest known offset below which all messages are earlier than a wall time.
func (c *cutTimes) before(wall int64) (offset uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, mark := range c.marks {
		if mark.wall < wall {
			offset = mark.offset
		}
	}
	return offset
}
