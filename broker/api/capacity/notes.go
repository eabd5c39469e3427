package capacity

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/control"
)

// FateOfDead says what happens to a queue's dead messages, as the end of a sentence.
func FateOfDead(p *control.DeliveryPolicy) string {
	if p.KeepsDeadLetters() {
		return "become dead letters"
	}
	return "are deleted"
}

// Losses returns a sentence for each limit that the added messages exceed at once, with a count.
func (t Target) Losses(has Contents, added Load) (notes []string) {
	if added.Messages == 0 {
		return nil
	}
	s, h := &t.Queue.Spec, has.History
	if n := t.dropped(has, added); n > 0 {
		notes = append(notes, fmt.Sprintf("%s its maximum length: about %d of %d messages %s", lossPrefix, n,
			has.Backlog.Messages+added.Messages, FateOfDead(&s.Delivery)))
	}
	if n := beyond(h.Messages+added.Messages, h.Bytes+added.Cost(), s.History.Bytes); n > 0 {
		notes = append(notes, fmt.Sprintf("%s its history.bytes: about %d of %d messages are cut from its history",
			lossPrefix, n, h.Messages+added.Messages))
	}
	return notes
}

const lossPrefix = "this takes the target beyond"

// WrittenNote is the note about a target with the durability written.
const WrittenNote = "the target has the durability written: a power cut can lose its newest messages"

// Notes returns a sentence for each way in which the queue's policy can drop the messages later.
func (t Target) Notes() []string {
	notes := t.drops(true)
	if t.Queue.Spec.Durability == control.Written {
		notes = append(notes, WrittenNote)
	}
	return notes
}

// Deletions returns those of Notes after which a dropped message is in no queue. AllowDrops leaves out those for
// lack of room.
func (t Target) Deletions() []string { return t.drops(false) }

// drops returns the ways in which the queue drops messages. kept includes those that leave them in another place.
func (t Target) drops(kept bool) (notes []string) {
	s, p := &t.Queue.Spec, &t.Queue.Spec.Delivery
	fate, dead := FateOfDead(p), kept || !p.KeepsDeadLetters()
	unallowed := kept || !t.AllowDrops
	add := func(applies bool, text string) {
		if applies {
			notes = append(notes, "the target "+text)
		}
	}
	add(dead && (p.TTL != 0 || p.TTLZero),
		fmt.Sprintf("has a ttl: messages that wait there for %v %s", time.Duration(p.TTL), fate))
	add(dead && unallowed && p.HasMaxLength() && !t.refusesAtLength(),
		"has a maximum length: messages beyond it "+fate)
	add(kept && t.AllowDrops && p.KeepsDeadLetters() && (p.TTLZero || (p.HasMaxLength() && !t.refusesAtLength())),
		"passes its dead letters on unchecked: a queue that gets them drops its own oldest messages at its maximum length")
	add(p.MaxAttempts != 0 && !p.KeepsDeadLetters(),
		fmt.Sprintf("has maxAttempts: messages that fail attempt %d %s", p.MaxAttempts, fate))
	add(s.History.Bytes != 0 && unallowed && (kept || s.Stream),
		"has history.bytes: beyond that size, new messages cut the oldest from its history")
	add(s.History.Age != 0 && s.Stream,
		fmt.Sprintf("has history.age: messages are deleted after %v", time.Duration(s.History.Age)))
	add(s.Lifetime.Expires != 0,
		fmt.Sprintf("expires: it is deleted with its messages once it is unused for %v", time.Duration(s.Lifetime.Expires)))
	add(s.Lifetime.AutoDelete, "has autoDelete: it is deleted with its messages after its last consumer has left")
	add(s.IsExclusive(), "is exclusive: it is deleted with its messages when its connection ends")
	return notes
}

// GroupNotes says that the message groups of a load have no effect in the queue. A stream keeps the order of all.
func (t Target) GroupNotes(added Load) []string {
	s := &t.Queue.Spec
	if added.Grouped == 0 || s.Delivery.GroupConcurrency != 0 || s.Stream || t.Queue.Metadata.UID == 0 {
		return nil
	}
	return []string{"the target has no groupConcurrency: consumers can get several messages of one group at once"}
}

// MoveNotes is Notes for a move or a redrive, whose messages the queue takes beyond the limit of their group.
func (t Target) MoveNotes() []string {
	notes := t.Notes()
	if limit := t.Queue.Spec.Limits.GroupMessages; limit != 0 {
		notes = append(notes, fmt.Sprintf("the target has groupMessages: moved messages can exceed it, and a group "+
			"refuses publishes until it has fewer than %d", limit))
	}
	return notes
}

// MergeNotes returns the notes of a move after a further part. The counts of that part include the earlier ones.
func MergeNotes(earlier, latest []string) []string {
	if len(latest) == 0 {
		return earlier
	}
	outdated := func(note string) bool { return strings.HasPrefix(note, lossPrefix) || slices.Contains(latest, note) }
	return append(slices.DeleteFunc(earlier, outdated), latest...)
}
