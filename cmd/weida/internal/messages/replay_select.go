package messages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"weida/broker/api/capacity"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/deaths"
	"weida/broker/wire/schedule"
)

// replaySelection chooses the messages of a replay, and counts the repeats among them. A repeat is a message whose job
// would run more than once.
type replaySelection struct {
	matcher
	queue       string
	skipRepeats bool
	skipExpired bool
	now         time.Time // the start of the run, by which a message has expired or not
	jobs        jobSet    // of the matching messages so far
	pending     []uint64  // the offsets that the source's workers will still get, in order
	delayed     []uint64  // of those
	// scheduled has the due times of the pending messages that wait for a delayed exchange or a time of day.
	scheduled map[uint64]time.Time
	// retried has the first offsets of the jobs of which the source's workers will still get a later copy.
	retried map[uint64]bool

	taken    capacity.Load
	largest  uint64 // of the taken bodies
	expiring uint64 // taken messages whose AMQP expiration has not passed
	expired  uint64 // matching messages whose AMQP expiration has passed, apart from repeats that are left out
	// overtaking counts the taken messages that joined the source before a delayed one with a lower offset. lastDue is
	// the latest due time among those that has passed.
	overtaking uint64
	lastDue    time.Time
	// These count the matching messages that have returned to the source, and those of pending and of delayed.
	retries, waiting, early uint64
	running                 uint64 // matching messages of retried
	foreign                 uint64 // matching dead letters that have not died in the source
}

// findPending looks up the messages from an offset up to end that are still in the source's backlog, and the jobs of
// the retries among them.
func (s *replaySelection) findPending(ctx context.Context, c *client.Client, from, end uint64) error {
	if from >= end {
		return nil
	}
	retriesEnd := from
	s.scheduled = make(map[uint64]time.Time)
	for d, err := range c.Peek(ctx, s.queue, client.PeekOptions{From: from, Count: end - from, States: true}) {
		if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.IsStream {
			return nil
		}
		if err != nil {
			return err
		}
		if d.Offset >= end {
			break
		}
		if d.State.Dead == "" {
			s.pending = append(s.pending, d.Offset)
			if retryOf(client.ExpandHeaders(d.Headers), s.queue).retry {
				retriesEnd = d.Offset + 1
			}
		}
		if d.State.Delay > 0 && d.Attempt == 0 && schedule.In(d.Headers) != "" {
			s.scheduled[d.Offset] = time.Now().Add(d.State.Delay)
		} else if d.State.Delay > 0 {
			s.delayed = append(s.delayed, d.Offset)
		}
	}
	s.retried = make(map[uint64]bool)
	return s.scanJobs(ctx, c, make(jobSet), from, retriesEnd)
}

// scanJobs adds the matching messages of a range to jobs, and notes the jobs whose retry is pending.
func (s *replaySelection) scanJobs(ctx context.Context, c *client.Client, jobs jobSet, from, end uint64) error {
	probe := matcher{filter: s.filter}
	return scanHistory(ctx, c, s.queue, from, end, func(m *client.Record) error {
		body, err := probe.match(m)
		if body == nil {
			return err
		}
		job, _, err := copyOf(m, client.ExpandHeaders(m.Headers), body, s.queue)
		if err != nil {
			return err
		}
		first := s.addJob(jobs, job, m.Offset)
		if _, pending := slices.BinarySearch(s.pending, m.Offset); pending && first != m.Offset {
			s.retried[first] = true
		}
		return nil
	})
}

// addJob is jobSet.add within countedJobsMax. Beyond that, it takes each retry for a further copy of an unknown job.
func (s *replaySelection) addJob(jobs jobSet, job jobCopy, offset uint64) (first uint64) {
	switch {
	case s.skipRepeats || len(jobs) < countedJobsMax:
		return jobs.add(job, offset)
	case job.retry:
		return math.MaxUint64
	}
	return offset
}

// take returns the body of a message that the replay publishes, and otherwise nil.
func (s *replaySelection) take(m *client.Record) (io.Reader, error) {
	body, err := s.match(m)
	if body == nil {
		return nil, err
	}
	headers := client.ExpandHeaders(m.Headers)
	job, body, err := copyOf(m, headers, body, s.queue)
	if err != nil {
		return nil, err
	}
	repeats := s.countRepeat(m.Offset, job, headers)
	leftOut := repeats && s.skipRepeats
	if !leftOut {
		expired := s.countExpiration(s.dueOf(m), headers)
		leftOut = expired && s.skipExpired
	}
	if leftOut {
		body = nil
	} else {
		s.taken = s.taken.Plus(loadOf(m))
		s.largest = max(s.largest, uint64(m.Length))
		s.countOvertaking(m)
	}
	return body, nil
}

// dueOf returns when a message joins the source. A delayed exchange has negated its x-delay.
func (s *replaySelection) dueOf(m *client.Record) time.Time {
	if due, waits := s.scheduled[m.Offset]; waits {
		return due
	}
	value := schedule.In(m.Headers)
	if value == schedule.AfterDelay {
		ms, _ := strconv.ParseInt(client.ExpandHeaders(m.Headers).Get("x-delay"), 10, 64)
		return m.Time.Add(-time.Duration(min(max(ms, -wire.LongTimeMaxMS), 0)) * time.Millisecond)
	}
	if due := time.UnixMilli(schedule.Time(value)); due.After(m.Time) {
		return due
	}
	return m.Time
}

// delayOf returns the delay of a message's copy. A time of day in its headers needs none.
func (s *replaySelection) delayOf(m *client.Record) time.Duration {
	if schedule.In(m.Headers) != schedule.AfterDelay {
		return 0
	}
	return max(time.Until(s.dueOf(m)), 0)
}

func (s *replaySelection) countOvertaking(m *client.Record) {
	if due := s.dueOf(m); due.Before(s.lastDue) {
		s.overtaking++
	} else if due.After(m.Time) && due.Before(s.now) {
		s.lastDue = due
	}
}

// countExpiration reports whether the AMQP expiration of a message has passed, and counts it.
func (s *replaySelection) countExpiration(due time.Time, h wire.Headers) bool {
	ms, err := strconv.ParseInt(h.Get(header.Expiration), 10, 64)
	wasDead := len(deaths.Of(h)) > 0 || h.Get(deaths.ReturnHeader) != "" // a death ends the expiration
	switch {
	case err != nil || ms < 0 || wasDead:
		return false
	case s.now.Sub(due).Milliseconds() < ms:
		s.expiring++
		return false
	}
	s.expired++
	return true
}

// countRepeat reports whether a message is a repeat, and counts it.
func (s *replaySelection) countRepeat(offset uint64, job jobCopy, h wire.Headers) bool {
	first := s.addJob(s.jobs, job, offset)
	_, pending := slices.BinarySearch(s.pending, offset)
	_, delayed := slices.BinarySearch(s.delayed, offset)
	switch {
	case first != offset:
		s.retries++
	case delayed:
		s.early++
	case pending:
		s.waiting++
	case s.retried[offset]:
		s.running++
	case !job.retry && len(deaths.Of(h)) > 0:
		s.foreign++
		return false
	default:
		return false
	}
	return true
}

func (s *replaySelection) repeats() uint64 { return s.retries + s.waiting + s.early + s.running }

// notes returns a sentence for each kind of repeat, and for copies that outlive their originals.
func (s *replaySelection) notes() (notes []string) {
	add := func(n uint64, what, effect string) {
		if s.skipRepeats {
			effect = "left out"
		} else {
			effect += "; --skip-repeats leaves such repeats out"
		}
		if n > 0 {
			notes = append(notes, fmt.Sprintf("%s %s: %s", wording.Amount(n, "message"), what, effect))
		}
	}
	add(s.retries, "that returned to the source for a retry", "each is a further copy of its job")
	add(s.early, "still delayed in the source", "each copy has no delay, and the original still runs")
	add(s.waiting, "not yet settled in the source", "each original still runs too")
	add(s.running, "whose retry is not yet settled in the source", "each retry still runs too")
	if s.foreign > 0 {
		notes = append(notes, wording.Amount(s.foreign, "dead letter")+" of other queues: each is replayed, also if an "+
			"application has published it as a retry")
	}
	if s.overtaking > 0 {
		notes = append(notes, wording.Amount(s.overtaking, "message")+" that overtook a delayed message in the source: "+
			"a replay has the order of the publishes, so each copy comes after that message")
	}
	if s.expired > 0 {
		effect := "each copy is delivered all the same; --skip-expired leaves such messages out"
		if s.skipExpired {
			effect = "left out"
		}
		notes = append(notes, wording.Amount(s.expired, "message")+" whose AMQP expiration has passed: "+effect)
	}
	if s.skipExpired {
		notes = append(notes, "--skip-expired covers only the AMQP expiration: a history does not keep the time to live "+
			"of `pub --ttl`, of a client library or of a queue, so messages that are past it are replayed")
	}
	if s.expiring > 0 {
		notes = append(notes, wording.Amount(s.expiring, "message")+" with an AMQP expiration that has not passed: "+
			"it has no effect on the copy")
	}
	return notes
}

func loadOf(m *client.Record) capacity.Load {
	headers := uint64(len(m.Headers.Append(nil)))
	load := capacity.Load{Messages: 1, Bytes: uint64(m.Length) + headers, HeaderBytes: headers}
	if m.Headers.Get(wire.HeaderGroup) != "" {
		load.Grouped = 1
	}
	return load
}
