package jetstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	js "github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	"weida/internal/host/wait"
)

// The server skips what a stream's limits, a purge or a deletion has removed, and tells no consumer. This file notices
// that. It needs a sequence that is known to be for the source. Without a filter or gaps, that is each one.
// Otherwise it is one that the source has looked up, because the server shows nothing about a missing message.

// errSkipped ends a connection. The next one finds out whether the message is lost, or another has stored it.
var errSkipped = errors.New("the server has skipped a message that the source has not read")

// storedPoll is the time between two checks of whether the messages before a skipped one are stored.
const storedPoll = 20 * time.Millisecond

// removalWatch says how a source notices removed messages.
type removalWatch int

const (
	watchNone     removalWatch = iota // the spec allows the loss, or only acknowledgements remove messages
	watchAll                          // each message of the stream is for the source
	watchFiltered                     // only some are
)

func removalWatchOf(info *js.StreamInfo, filter string, losses []string) removalWatch {
	config := info.Config
	outside := func(subject string) bool {
		return !matches(filter, subject) || (strings.HasSuffix(subject, ">") && !strings.HasSuffix(filter, ">"))
	}
	hasOtherSubjects := config.Mirror != nil || len(config.Sources) > 0 || config.SubjectTransform != nil
	switch {
	case slices.Contains(losses, driver.LossCompaction):
		return watchNone
	case config.Retention != js.LimitsPolicy && !limitsRemove(config):
		return watchNone
	case skipsSequences(info), filter != ">" && (hasOtherSubjects || slices.ContainsFunc(config.Subjects, outside)):
		return watchFiltered
	}
	return watchAll
}

// skipsSequences reports whether a stream has sequences that never had a message. A mirror keeps those of its origin,
// without the messages that its filter leaves out or that the origin lacks.
func skipsSequences(info *js.StreamInfo) bool {
	m := info.Config.Mirror
	return m != nil &&
		(m.FilterSubject != "" || len(m.SubjectTransforms) > 0 || (info.State.NumDeleted > 0 && !removesWithin(info.Config)))
}

// limitsRemove reports whether a stream removes messages by itself.
func limitsRemove(config js.StreamConfig) bool {
	sized := config.MaxMsgs > 0 || config.MaxBytes > 0
	return config.MaxAge > 0 || (sized && config.Discard == js.DiscardOld) || removesWithin(config)
}

// removesWithin reports whether a stream removes others than its oldest messages by itself. The server allows
// schedules only with rollups, and delete markers only with times to live.
func removesWithin(config js.StreamConfig) bool {
	return (config.MaxMsgsPerSubject > 0 && !config.DiscardNewPerSubject) || config.AllowMsgTTL || config.AllowRollup
}

// looksUp reports whether the source knows of a message from next on only if it has looked it up.
func (s *source) looksUp(p *progress, next uint64) bool {
	return s.watch == watchFiltered || (s.watch == watchAll && next <= p.Sparse)
}

// expected returns the first sequence from next on that is known to be for the source, or 0.
func (s *source) expected(p *progress, next uint64) uint64 {
	switch {
	case next == 0:
	case s.looksUp(p, next) && p.Awaited >= next:
		return p.Awaited
	case s.watch == watchAll:
		return max(next, p.Sparse+1)
	}
	return 0
}

// checkRemoved fails if the stream has lost the message with which the source would go on. The consumer goes on after
// floor. The server raises that too when it removes messages, so it proves nothing.
func (s *source) checkRemoved(ctx context.Context, state js.StreamState, p *progress, floor uint64) error {
	if p.Next == 0 {
		if state.NumDeleted > 0 {
			p.Sparse = state.LastSeq
		}
		return nil
	}
	if sequence := s.expected(p, p.Next); sequence != 0 && sequence <= state.LastSeq {
		found, err := s.firstFrom(ctx, sequence)
		if err != nil {
			return err
		}
		if found != sequence {
			return &driver.Error{
				Reason: driver.PositionLost,
				Err:    fmt.Errorf("the stream %s has removed sequence %d before the source had stored it", s.stream, sequence),
				Advice: s.adviceAfterRemoval(state.FirstSeq > sequence),
			}
		}
	}
	if s.looksUp(p, p.Next) && state.FirstSeq > p.Next {
		p.Unchecked = true
	}
	p.Next = max(p.Next, floor+1) // somebody may have moved the consumer
	s.unread = p.Next
	var err error
	if s.looksUp(p, p.Next) && p.Awaited < p.Next {
		p.Awaited, err = s.firstFrom(ctx, p.Next)
	}
	return err
}

// adviceAfterRemoval says how to go on. A new consumer repeats nothing if all earlier messages are gone too.
func (s *source) adviceAfterRemoval(atStart bool) string {
	advice := "to go on after each such loss, add " + driver.LossCompaction + " to spec.loss"
	if atStart {
		advice = "to go on with the messages that remain, write a new name in spec.policy.consumer with startAt: begin, " +
			"and delete the old consumer; " + advice
	}
	return advice
}

// advance notes that the server has no further message for the source before a sequence. It returns false if an
// expected one is among them. delivered says that the source gets the message with that sequence. The caller holds mu.
func (s *source) advance(sequence uint64, delivered bool) bool {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	p := &s.memory.progress
	if expected := s.expected(p, s.unread); expected != 0 && expected < sequence {
		s.skipped = true
		return false
	}
	if p.Next == 0 || (!delivered && len(s.unacked) == 0) {
		p.Next = max(p.Next, sequence)
	}
	if delivered {
		sequence++
	}
	s.unread = max(s.unread, sequence)
	return true
}

// endAfterSkip ends the connection once the messages before the skipped one are stored. The stream may have lost those
// too.
func (s *source) endAfterSkip(ctx context.Context) error {
	for s.alive.Err() == nil {
		s.mu.Lock()
		stored := len(s.unacked) == 0
		s.mu.Unlock()
		if stored {
			s.fail(errSkipped)
		} else if !wait.Sleep(ctx, storedPoll) {
			return ctx.Err()
		}
	}
	return s.explain(s.alive.Err())
}

// lookAhead lets a source that is behind remember one of its unread messages, if it has to look them up.
func (s *source) lookAhead(ctx context.Context, state js.StreamState, consumer *js.ConsumerInfo) error {
	if !s.looksUp(&s.progress, consumer.Delivered.Stream+1) || consumer.NumPending == 0 {
		return nil
	}
	found, err := s.firstFrom(ctx, consumer.Delivered.Stream+1)
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	p := &s.memory.progress
	if err != nil || s.unread == 0 {
		return err
	}
	if p.Awaited < s.unread {
		p.Awaited = found
	}
	if state.FirstSeq > s.unread {
		p.Unchecked = true
	}
	return nil
}
