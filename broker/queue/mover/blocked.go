package mover

import (
	"maps"
	"slices"
	"time"

	"weida/broker/queue/engine"
	"weida/broker/wire"
)

// A target that is full or unavailable is left alone for a while, so that dead messages reach the other targets. Only
// the leader's memory says which targets are blocked.

const (
	// persistentAfter is how long a failure that is usual during a change of leader may last.
	persistentAfter = 2 * time.Second
	// slowPauseFactor gives the other targets this many times as long as a failed attempt has taken.
	slowPauseFactor = 4
	// forgetBlockedAfter is how long a target is remembered after its last failure. It may have been deleted.
	forgetBlockedAfter = time.Minute
	// skipAfter is how long dead messages wait for an optional target that does not answer. Its node may be paused.
	skipAfter = 15 * time.Second
	// skipPauseMax limits the pause between the attempts meanwhile.
	skipPauseMax = time.Second
)

// blockedTargets has the targets whose last attempt has failed.
type blockedTargets struct {
	clock engine.Clock
	port  Port
	byUID map[uint64]*blockedTarget
}

type blockedTarget struct {
	uid     uint64
	why     *moveFailure
	since   time.Time     // when the first failed attempt began
	backoff time.Duration // doubles with each failure
	// The next attempt is due at retryAt, or once the Mover has had nothing to do for idleLeft.
	retryAt  time.Time
	idleLeft time.Duration
	// persistent says that the failure is not that of a change of leader. An optional target then gets no copies.
	persistent bool
}

// reportable leaves out what is usual for a moment: a change of leader, and a full queue whose consumers make room.
func (t *blockedTarget) reportable() bool {
	return t.backoff >= moveWaitMax/4 || t.persistent && t.why.code != wire.QueueFull
}

// add records the failure of an attempt that began at a time.
func (b *blockedTargets) add(target *deadLetterTarget, f *moveFailure, began time.Time) *blockedTarget {
	now, t := b.clock.Now(), b.byUID[target.Metadata.UID]
	if t == nil {
		t = &blockedTarget{uid: target.Metadata.UID, since: began}
		b.byUID[target.Metadata.UID] = t
	}
	silent := target.optional && !f.isRefusal()
	if silent && t.why != nil && t.why.isRefusal() {
		t.since = began
	}
	t.why = &moveFailure{code: f.code, text: f.text, detail: f.detail, blocked: t}
	t.persistent = !f.isTransient() || now.Sub(t.since) >= persistentAfter
	if silent {
		t.persistent = now.Sub(t.since) >= skipAfter && b.port.Skip(target.Metadata.UID)
	}
	t.backoff = nextMoveWait(t.backoff)
	pause := max(t.backoff, slowPauseFactor*now.Sub(began))
	if silent && !t.persistent {
		pause = min(pause, skipPauseMax)
	}
	t.retryAt = now.Add(pause)
	t.idleLeft = min(t.backoff, pause)
	if target.optional && t.persistent {
		t.idleLeft = pause
	}
	return t
}

// skip has the connections of exclusive queues closed that have refused a copy. It reports whether the original may
// leave. That waits until the closes are certain, because a crash of this node would otherwise hide the gap.
func (m *Mover) skip(uids ...uint64) (mayLeave bool) {
	noted := true
	for _, uid := range uids {
		noted = m.port.Skip(uid) && noted
	}
	return noted
}

// obstacle returns the failure of a target whose next attempt is not due, or nil.
func (b *blockedTargets) obstacle(uid uint64, now time.Time) *moveFailure {
	if t := b.byUID[uid]; t != nil && t.idleLeft > 0 && now.Before(t.retryAt) {
		return t.why
	}
	return nil
}

// untilRetry returns how long a Mover with nothing to do waits, which is at most longest.
func (b *blockedTargets) untilRetry(longest time.Duration) time.Duration {
	now, wait := b.clock.Now(), longest
	maps.DeleteFunc(b.byUID, func(_ uint64, t *blockedTarget) bool { return now.Sub(t.retryAt) > forgetBlockedAfter })
	for _, t := range b.byUID {
		if t.idleLeft > 0 {
			wait = min(wait, t.idleLeft)
		}
	}
	return wait
}

// countIdle says that the Mover has had nothing to do for a time.
func (b *blockedTargets) countIdle(d time.Duration) {
	for _, t := range b.byUID {
		t.idleLeft = max(t.idleLeft-d, 0)
	}
}

// at returns the uids of the targets that have an obstacle at a time.
func (b *blockedTargets) at(now time.Time) (uids []uint64) {
	for uid := range b.byUID {
		if b.obstacle(uid, now) != nil {
			uids = append(uids, uid)
		}
	}
	return uids
}

// blockedPrefix describes the first dead messages, as far as all of them wait for blocked targets. A plan leaves them
// out while that holds, so their number delays no other target. The zero value has no messages.
type blockedPrefix struct {
	rank     uint64   // of the last of them; see queue.View.DeathRank
	messages uint64   // how many they are
	routes   uint64   // the version of the routes that they were examined by
	targets  []uint64 // that were blocked then
	waitsFor uint64   // one of those, for the report
}

// holds reports whether the messages still wait.
func (p *blockedPrefix) holds(routes uint64, blocked []uint64) bool {
	return p.rank != 0 && p.routes == routes &&
		!slices.ContainsFunc(p.targets, func(uid uint64) bool { return !slices.Contains(blocked, uid) })
}
