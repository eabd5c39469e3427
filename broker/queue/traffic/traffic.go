// Package traffic counts what a queue's replicated state does not record: deliveries, refused publishes, when messages
// were refused or dropped, and the counts of some seconds ago. It lives in the memory of one replica, and has no timer.
package traffic

import (
	"slices"
	"sync"
	"time"

	"weida/broker/queue"
)

const (
	// Recent is how long a refusal or a drop is reported.
	Recent = 10 * time.Minute
	// step is the time between two samples.
	step = 5 * time.Second
)

// Cause is why a queue has refused or dropped a message. The zero value is none.
type Cause uint8

// The causes of a refusal, and then those of a drop.
const (
	MessagesLimit Cause = iota + 1
	BytesLimit
	LengthLimit
	GroupLimit
	TooManyGroups
	BadGroup
	TooLarge
	DiskFull

	Expired
	Exhausted
	Rejected
	Overflowed
	RequesterGone
	SubscriberFull
)

// Figures are a queue's counts at one time.
type Figures struct {
	Ready, Unsettled, In, Accepted uint64
	// Delivered counts every delivery that this replica has applied, and those that its snapshot proves.
	Delivered uint64
	// Refused counts the publishes that were refused since Lead, apart from those that In counts.
	Refused uint64
}

// Burst is a series of messages with one cause, in which no pause was as long as Recent.
type Burst struct {
	Cause    Cause
	Messages uint64
	Last     time.Time
}

// Report is what a Counter knows at one time.
type Report struct {
	Now, Earlier Figures
	Window       time.Duration // between the two: 5 to 10 s, or the time for which the replica has led
	Refused      uint64        // all refused publishes
	// Unfit is the size of the last publish that found no room. It is 0 once the queue has taken a later one.
	Unfit     uint64
	UnfitBody uint64  // of Unfit: the bytes without the headers
	Bursts    []Burst // that have not ended, in order of cause
}

// Counter belongs to one replica. The zero value is ready, and it is safe for concurrent use.
type Counter struct {
	mu             sync.Mutex
	now            Figures
	older, newer   sample
	withdrawn      uint64 // deliveries that now.Delivered counts, and that no consumer has seen
	refused        uint64
	unfit, unfitAt uint64 // see Report.Unfit; unfitAt is the count In after that publish
	unfitBody      uint64
	bursts         []Burst
}

type sample struct {
	at time.Time
	Figures
}

// Entry is the effect of one applied log entry.
type Entry struct {
	Before, After queue.Counts
	Assigned      uint64
	Withdrawn     uint64 // deliveries that have returned unseen
	Old           bool   // it may have been committed long ago
}

// Lead starts the samples again, because those of a follower can include the replay of its log.
func (c *Counter) Lead(now time.Time, counts queue.Counts) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.adopt(&counts)
	c.now.Refused = 0
	c.newer = sample{now, c.now}
	c.older = c.newer
}

// Applied counts an entry.
func (c *Counter) Applied(now time.Time, e *Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(now)
	c.adopt(&e.Before) // a snapshot may have replaced the state
	// A counter must not fall, so a withdrawn delivery cancels a later one.
	c.withdrawn += e.Withdrawn
	cancelled := min(c.withdrawn, e.Assigned)
	c.withdrawn -= cancelled
	c.now.Delivered += e.Assigned - cancelled
	c.adopt(&e.After)
	if !e.Old {
		c.note(now, Expired, e.After.Expired-e.Before.Expired)
		c.note(now, Exhausted, e.After.Exhausted-e.Before.Exhausted)
		c.note(now, Rejected, e.After.Rejected-e.Before.Rejected)
		c.note(now, Overflowed, e.After.Dropped-e.Before.Dropped)
	}
}

// Refused counts n refused publishes. stored says that the queue keeps them as dead letters.
func (c *Counter) Refused(now time.Time, cause Cause, n uint64, stored bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(now)
	c.refused += n
	if !stored {
		c.now.Refused += n
	}
	c.note(now, cause, n)
}

// Unfit records the size of a publish that found no room, and that of its body. in is the queue's count In after it.
func (c *Counter) Unfit(size, body, in uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unfit, c.unfitBody, c.unfitAt = size, body, in
}

// Dropped counts n dropped messages that the queue's counts do not show as such.
func (c *Counter) Dropped(now time.Time, cause Cause, n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.note(now, cause, n)
}

// Report returns the present figures. The earlier ones are valid only after Lead.
func (c *Counter) Report(now time.Time) Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(now)
	c.endBursts(now)
	if c.now.In > c.unfitAt {
		c.unfit, c.unfitBody = 0, 0
	}
	return Report{c.now, c.older.Figures, now.Sub(c.older.at), c.refused, c.unfit, c.unfitBody, slices.Clone(c.bursts)}
}

func (c *Counter) adopt(k *queue.Counts) {
	f := &c.now
	f.Ready, f.Unsettled, f.In, f.Accepted = k.Ready, k.Unsettled, k.In, k.Accepted
	f.Delivered = max(f.Delivered, k.Accepted+k.Rejected+k.Released+k.TimedOut+k.Unsettled)
}

// advance takes the samples that are due. It precedes every change, so the figures are still those of that time.
func (c *Counter) advance(now time.Time) {
	passed := now.Sub(c.newer.at)
	if passed < step {
		return
	}
	c.older, c.newer = c.newer, sample{now.Add(-(passed % step)), c.now}
	if passed >= 2*step {
		c.older = sample{c.newer.at.Add(-step), c.now}
	}
}

func (c *Counter) note(now time.Time, cause Cause, n uint64) {
	if n == 0 {
		return
	}
	c.endBursts(now)
	i, found := slices.BinarySearchFunc(c.bursts, cause, func(b Burst, x Cause) int { return int(b.Cause) - int(x) })
	if !found {
		c.bursts = slices.Insert(c.bursts, i, Burst{})
	}
	c.bursts[i] = Burst{cause, c.bursts[i].Messages + n, now}
}

func (c *Counter) endBursts(now time.Time) {
	c.bursts = slices.DeleteFunc(c.bursts, func(b Burst) bool { return now.Sub(b.Last) >= Recent })
}
