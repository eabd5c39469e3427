package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/staging"
	"weida/segment"
	"weida/wal"
)

const (
	// RepairGraceTicks is how long a leader may be damaged before it transfers its leadership.
	RepairGraceTicks = 10
	// RepairWaitTicks is how long a reader should wait for the repair of a body, before it goes on with later ones.
	RepairWaitTicks = 50
	// RepairFailTicks is how long a replica may be damaged before Status.Damaged says that it has to be rebuilt.
	RepairFailTicks = 100
	// repairTransferTicks is the pause between two transfers of a damaged leader that is elected again.
	repairTransferTicks = 100
	// damageEventTicks is how long further damage in a file causes no further event.
	damageEventTicks = 60 * ticksPerSecond
	// damageReportsMax bounds the reports that wait for the shard. Damage that is dropped is found again.
	damageReportsMax = 4096
)

// Damage summarizes what is known of corrupt data in a group's files.
type Damage struct {
	Found  uint64 // damaged bodies, entries and files since the group was opened
	Mended uint64 // of those, the repaired ones
	Open   int    // found and not repaired
	// Reason describes the oldest open damage, and is nil if there is none.
	Reason error
	// Overdue says that it has been open for RepairWaitTicks.
	Overdue bool
	// Shared is a body whose repair is overdue, and that another replica cannot read either. It is zero without one.
	Shared BodyRef
	// Scrubbed counts the bytes that the scrubber has read, and Passes its complete passes over the group.
	Scrubbed uint64
	Passes   uint64
	// SincePass is how many ticks ago the last pass ended, or -1.
	SincePass int64
}

// DamagedError says that a body on this node's disk is damaged. Nothing of it is served.
type DamagedError struct {
	Group GroupID
	Ref   BodyRef
	// Alone says that there is no other replica to get it from.
	Alone bool
	// Overdue says that this or another repair of the replica has taken RepairWaitTicks.
	Overdue bool
	Err     error // names the file and the position
}

func (e *DamagedError) Error() string {
	next := "it is being fetched from another replica"
	if e.Alone {
		next = "there is no other replica"
	}
	return fmt.Sprintf("raftstore: group %d: body %v is damaged on this node's disk: %v; %s", uint64(e.Group), e.Ref,
		e.Err, next)
}

// Unwrap returns Err.
func (e *DamagedError) Unwrap() error { return e.Err }

// damageReport is damage that the scrubber or a reader found.
type damageReport struct {
	wal.Damage
	pass uint64 // the scrubber's latest pass at that time
}

// repairer tracks the damage in one group's files and repairs it. Damaged data is never served, and damage is never a
// reason to delete anything.
//
//	body                   fetched from another replica, verified, and written again under its ref
//	entry                  covered by a snapshot, after which the log begins
//	header, footer         rebuilt from the batches; if one is damaged too, the segment is copied out and removed
//	snapshot               replaced by a newer one
//	manifest, hard state   written again from memory
//
// An unsealed segment can be opened with damage only in its bodies, so a damaged active segment is sealed first. In a
// group with one replica, a damaged body stays unreadable and the other messages are not affected. The same holds for a
// body that no other replica can read, because neither another leader nor a new replica would get it.
type repairer struct {
	*groupEnv
	state   *groupState
	snap    *snapshotter
	members *membership // nil for an owner

	mu sync.Mutex
	// guarded by mu
	reports []damageReport // at most damageReportsMax
	scrub   groupScrub

	// owned by the shard goroutine
	open          []*repair        // oldest first
	reported      map[string]int64 // files that had an event, and the host's tick until which they get no other
	found         uint64
	repaired      uint64
	transferAfter int64 // tick before which the leadership is not transferred again
	failed        bool  // a DamageStays event was sent
}

// repair is one damage that is being repaired.
type repair struct {
	damageReport
	since     int64            // tick
	nextLook  int64            // the host's tick from which forgetIfSettled looks again
	searched  bool             // the log or the state was searched for the body's commit record
	requested bool             // the log was asked to drop or replace the damaged data
	covered   bool             // a snapshot was committed since that request
	rebuilt   bool             // its segment was found intact, and has a new footer
	end       segment.Position // end of the rewritten body; zero until it is rewritten
	lacking   []NodeID         // those that have said that they cannot read the body either, unless it has arrived since
}

// matches reports whether d concerns the same body, entry or file.
func (m *repair) matches(d *wal.Damage) bool {
	if m.Kind != d.Kind {
		return false
	}
	switch d.Kind {
	case wal.DamagedBody, wal.DamagedLarge:
		return m.Ref == d.Ref
	case wal.DamagedEntry:
		return m.Index == d.Index
	default:
		return m.Path == d.Path
	}
}

// reportDamage passes damage to the shard. Any goroutine may call it.
func (p *repairer) reportDamage(d wal.Damage) {
	p.mu.Lock()
	queued := len(p.reports) < damageReportsMax
	if queued {
		p.reports = append(p.reports, damageReport{d, p.scrub.pass})
	}
	p.mu.Unlock()
	if queued {
		p.handle.enqueue()
	}
}

// takeReports opens and closes repairs according to the reports and the scrubber's progress.
func (p *repairer) takeReports(now int64) {
	p.mu.Lock()
	list, pass := p.reports, p.scrub.done
	p.reports = nil
	p.mu.Unlock()
	for i := range list {
		p.add(&list[i], now, p.host.clock.Load())
	}
	p.scrubbed(pass)
}

// active reports whether any damage is open.
func (p *repairer) active() bool { return len(p.open) > 0 }

// repairing reports whether a file has open damage.
func (p *repairer) repairing(path string) bool {
	return slices.ContainsFunc(p.open, func(m *repair) bool { return m.Path == path })
}

// needsEvent reports whether damage causes an event. A file causes one, however many of its records are damaged. It
// causes another only for needed bytes and after damageEventTicks, because the old copy of repaired data stays in the
// file and every pass finds it again.
func (p *repairer) needsEvent(d *wal.Damage, clock int64) bool {
	until, known := p.reported[d.Path]
	if known && (!d.Needed || clock < until || p.repairing(d.Path)) {
		return false
	}
	if p.reported == nil || len(p.reported) >= damageReportsMax {
		p.reported = make(map[string]int64)
	}
	if p.reported[d.Path] = clock; d.Needed {
		p.reported[d.Path] += damageEventTicks
	}
	return true
}

// add opens a repair, unless the damage is harmless or known.
func (p *repairer) add(d *damageReport, now, clock int64) {
	report := p.needsEvent(&d.Damage, clock)
	if !d.Needed {
		if d.Segment == 0 || p.sealedOrGone(d.Segment) { // no open reads these bytes, and they go with their file
			if isNew := p.host.scrub.markHarmless(&d.Damage); isNew && report {
				p.send(DamageHarmless, &d.Damage)
			}
			return
		}
		d.Kind, d.Needed = wal.DamagedFraming, true
	}
	for _, m := range p.open {
		if m.matches(&d.Damage) {
			m.pass = max(m.pass, d.pass)
			if m.Commit.Ref == (BodyRef{}) {
				m.Commit, m.Index = d.Commit, max(m.Index, d.Index)
			}
			return
		}
	}
	if report {
		p.send(DamageFound, &d.Damage)
	}
	p.found++
	p.host.scrub.found.Add(1)
	p.open = append(p.open, &repair{damageReport: *d, since: now})
	if d.Kind == wal.DamagedLarge {
		p.log.MarkDamaged(d.Ref)
	}
	if d.Kind == wal.DamagedSmall {
		p.log.RepairMetadata()
	}
}

func (p *repairer) sealedOrGone(id segment.Number) bool {
	return p.log.HasSegment(id, true) || !p.log.HasSegment(id, false)
}

func (p *repairer) send(kind EventKind, d *wal.Damage) {
	p.report(Event{Kind: kind, Index: d.Index, Err: describe(d)})
}

// close ends a repair: the data is intact again, or nothing needs it any more.
func (p *repairer) close(m *repair) {
	p.open = slices.DeleteFunc(p.open, func(x *repair) bool { return x == m })
	p.repaired++
	p.host.scrub.repaired.Add(1)
	if m.Kind == wal.DamagedBody || m.Kind == wal.DamagedEntry || m.Kind == wal.DamagedFraming {
		p.host.scrub.markHarmless(&m.Damage) // the record stays in its segment
	}
	if !p.repairing(m.Path) {
		p.send(DamageRepaired, &m.Damage)
	}
	p.failed = p.failed && p.active()
}

// scrubbed closes the repairs whose damage a complete later pass did not find again.
func (p *repairer) scrubbed(pass uint64) {
	for _, m := range slices.Clone(p.open) {
		if m.pass < pass {
			p.close(m)
		}
	}
}

// step does the repairs that need no other replica. It reports whether it appended. An error of an append shows at the
// next write.
func (p *repairer) step() (wrote bool) {
	if !p.active() || !p.state.running() || off.repair {
		return false
	}
	for _, m := range slices.Clone(p.open) {
		if m.Segment != 0 && !p.log.Leave(m.Segment) {
			err := p.log.Append(&wal.Append{}) // moves the log to its next segment
			wrote = wrote || err == nil
			if errors.Is(err, wal.ErrNotReady) {
				p.state.block(needsJob)
			}
		}
		if m.rebuilt || p.advance(m, p.snap) {
			p.close(m)
		}
	}
	return wrote
}

// advance takes the next step of one repair, and reports whether the repair is complete.
func (p *repairer) advance(m *repair, snap *snapshotter) (done bool) {
	switch m.Kind {
	case wal.DamagedBody, wal.DamagedLarge:
		p.forgetIfSettled(m, snap)
		return m.end != segment.Position{} && !p.log.FlushedEnd().Less(m.end) || !p.log.Live(m.Ref)
	case wal.DamagedEntry:
		if m.Index > snap.done {
			snap.want(ifNewer)
		} else if !m.requested {
			m.requested = true
			p.log.DropThrough(m.Index)
		}
		return p.log.First() > m.Index
	case wal.DamagedIndex:
		if !m.requested {
			m.requested = true
			p.log.RebuildIndex(m.Segment, func(intact bool) { p.indexRebuilt(m.Segment, intact) })
		}
		return !p.log.HasSegment(m.Segment, false)
	case wal.DamagedFraming:
		return p.sealedOrGone(m.Segment)
	case wal.DamagedSnapshot:
		if !m.covered && !snap.active && snap.request == notRequested {
			m.requested = true
			p.log.RetakeSnapshot(m.Index)
			snap.want(evenIfSame)
		}
		return m.covered || m.Index < snap.done
	case wal.DamagedSmall:
		return !p.log.RepairingMetadata()
	}
	panic("bug: raftstore: unknown kind of damage: " + string(m.Kind))
}

// forgetIfSettled asks for a snapshot if a damaged body is settled, because only that ends the need for it. It looks
// once in a tick.
func (p *repairer) forgetIfSettled(m *repair, snap *snapshotter) {
	now := p.host.clock.Load()
	if now < m.nextLook {
		return
	}
	m.nextLook = now + 1
	if !snap.active && snap.releases.has(m.Ref) {
		snap.want(ifNewer)
	}
}

// indexRebuilt ends the repairs in a segment whose footer was rebuilt, which may have hidden intact bodies. A segment
// that is not intact is evicted.
func (p *repairer) indexRebuilt(n segment.Number, intact bool) {
	for _, m := range p.open {
		m.rebuilt = m.rebuilt || intact && m.Segment == n
	}
	if !intact {
		p.snap.want(ifNewer)
		p.log.Evict(n)
	}
}

// snapshotCommitted notes that a new snapshot has replaced the damaged ones up to an index.
func (p *repairer) snapshotCommitted(i Index) {
	for _, m := range p.open {
		m.covered = m.covered || m.Kind == wal.DamagedSnapshot && m.requested && m.Index <= i
	}
}

// noteLacking records that a node has no readable copy of some bodies. The requests go on, so a copy that the node gets
// later arrives here too.
//
// In a group with a history, a committed body counts as lost if the leader's copy is corrupt and every other member has
// answered so. A tombstone then replaces it. Silence and a failed read are no such answer. They void the earlier
// answers, and so does a change of members. An older copy counts as readable, and so does one that waits to be written.
func (p *repairer) noteLacking(n NodeID, refs []BodyRef) {
	for _, m := range p.open {
		if slices.Contains(refs, m.Ref) && !slices.Contains(m.lacking, n) && m.end == (segment.Position{}) {
			m.lacking = append(m.lacking, n)
		}
	}
}

// mayDoBetter reports whether a node may be able to read something that is damaged here.
func (p *repairer) mayDoBetter(n NodeID) bool {
	return !p.active() || slices.ContainsFunc(p.open, func(m *repair) bool { return !slices.Contains(m.lacking, n) })
}

// transferDue reports whether a leader has been damaged for too long, and if so starts the pause until the next time.
func (p *repairer) transferDue(now int64) bool {
	if !p.active() || now < p.transferAfter || now-p.open[0].since <= RepairGraceTicks || off.repairTransfer {
		return false
	}
	p.transferAfter = now + repairTransferTicks
	return true
}

// status returns Status.Damage and Status.Damaged, and sends an event when the repair is first seen to have failed.
func (p *repairer) status(now int64) (d Damage, failed error) {
	d = Damage{Found: p.found, Mended: p.repaired, Open: len(p.open)}
	if !p.active() {
		return d, nil
	}
	d.Reason = describe(&p.open[0].Damage)
	d.Overdue = now-p.open[0].since >= RepairWaitTicks
	if i := slices.IndexFunc(p.open, func(m *repair) bool { return len(m.lacking) > 0 }); i >= 0 {
		if now-p.open[i].since >= RepairWaitTicks {
			d.Shared = p.open[i].Ref
		}
		if !p.members.alone() {
			return d, nil // a new replica would wait for that body for ever
		}
	}
	if now-p.open[0].since < RepairFailTicks && p.members != nil && !p.members.alone() {
		return d, nil
	}
	failed = groupError(p.id, fmt.Errorf("%d damaged items on this node's disk are not repaired; the first: %w",
		d.Open, d.Reason))
	if !p.failed {
		p.failed = true
		p.report(Event{Kind: DamageStays, Err: failed})
	}
	return d, failed
}

// fetchBodies requests the damaged bodies through staging, like missing ones, and takes those that have arrived. It
// replaces large bodies at once and reports whether it did. It returns the repairs whose inline bodies are ready for
// rewrite, as many as fit into one write.
func (p *repairer) fetchBodies(staged *staging.Area, applied Index) (inline []*repair, replaced bool, err error) {
	size := int64(segment.BatchOverhead)
	for _, m := range p.open {
		if m.Kind != wal.DamagedBody && m.Kind != wal.DamagedLarge || m.end != (segment.Position{}) {
			continue
		}
		p.request(m, staged, max(applied, 1))
		it := staged.Peek(m.Ref)
		if it.Arrived() {
			m.lacking = nil
		}
		switch {
		case !it.Arrived():
		case it.Settled != 0: // this replica releases the body too, when it applies the entry that settled it
			staged.Remove(m.Ref)
		case it.File != nil:
			if err := p.log.Replace(staged.Remove(m.Ref).File); err == nil {
				m.end, replaced = p.log.End(), true
			} else if !errors.Is(err, wal.ErrNotReady) { // after ErrNotReady the body is requested again
				return nil, replaced, err
			}
		default:
			if n := segment.SizeOf(codec.RefSize + len(it.Payload)); size+n <= segment.BatchMax || len(inline) == 0 {
				size += n
				inline = append(inline, m)
			}
		}
	}
	return inline, replaced, nil
}

// rewrite writes staged inline bodies again under their refs.
func (p *repairer) rewrite(list []*repair, staged *staging.Area) error {
	bodies := make([]wal.Body, len(list))
	for i, m := range list {
		bodies[i] = wal.Body{Ref: m.Ref, Payload: staged.Peek(m.Ref).Payload}
	}
	if err := p.log.Rewrite(bodies); err != nil {
		return err
	}
	for _, m := range list {
		m.end = p.log.End()
		staged.Remove(m.Ref)
	}
	return nil
}

// request asks for a damaged body, and has to be repeated until it arrives. The copy is verified against the length and
// digest of its commit record. If its entry is compacted, the sender of an inline body is trusted, as it is for
// the bodies of a snapshot.
func (p *repairer) request(m *repair, staged *staging.Area, applied Index) {
	if m.lacksDigest() {
		return // the next reader of the body reports its length and digest
	}
	if m.Commit.Ref == (BodyRef{}) && !m.searched {
		m.searched = true
		m.Commit, m.Index = p.log.CommitOf(m.Ref)
	}
	if m.Commit.Ref == (BodyRef{}) {
		staged.WantLoose(applied, segment.Commit{Ref: m.Ref})
	} else {
		staged.WantAgain(cmp.Or(m.Index, applied), m.Commit)
	}
}

// lacksDigest reports whether a large body cannot be requested yet.
func (m *repair) lacksDigest() bool { return m.Kind == wal.DamagedLarge && m.Commit.Ref == (BodyRef{}) }

// findDigests looks up the commit records of the damaged large bodies. A log that was installed or trimmed lacks their
// entries, and the machine's state has them instead. The state is searched once for each damage.
func (p *repairer) findDigests(machine Machine, applied Index) {
	wanted := make(map[BodyRef]*repair)
	for _, m := range p.open {
		if m.lacksDigest() {
			m.Commit, _ = commitIn(p.log, m.Index, m.Ref) // a damaged entry has a repair of its own
		}
		if m.lacksDigest() && !m.searched && m.Index <= applied {
			m.searched = true
			wanted[m.Ref] = m
		}
	}
	if len(wanted) == 0 {
		return
	}
	for c := range machine.Snapshot().LargeBodies {
		if m := wanted[c.Ref]; m != nil {
			m.Commit = c
		}
	}
}

// commitIn returns the commit record of a body in the entry at an index, or the zero value if it has none.
func commitIn(log *wal.Log, i Index, ref BodyRef) (found segment.Commit, err error) {
	if i < log.First() || i > log.Last().Index {
		return found, nil
	}
	list, err := log.Entries(i, i+1, segment.BatchMax)
	if err != nil || len(list) == 0 || list[0].Type != segment.EntryNormal {
		return found, err
	}
	err = segment.EachCommit(list[0].Data, func(c segment.Commit) error {
		if c.Ref == ref {
			found = c
		}
		return nil
	})
	return found, err
}

// describe returns an error that says what is damaged, where and how. It leaves out the cause's advice to operators,
// because the group repairs the damage itself.
func describe(d *wal.Damage) error {
	what := string(d.Kind)
	if d.Ref != (BodyRef{}) {
		what += " " + d.Ref.String()
	}
	cause := d.Err.Error()
	var corrupt *segment.CorruptError
	if errors.As(d.Err, &corrupt) {
		cause = corrupt.Cause
	}
	return &rewordedError{fmt.Sprintf("%s in %s at byte %d: %s; nothing of it is served, nothing was deleted", what,
		d.Path, d.Pos, cause), d.Err}
}

// rewordedError wraps an error and replaces its text.
type rewordedError struct {
	text string
	err  error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.err }

// damageOf returns the damage that the error of reading a body reveals, if any.
func damageOf(c segment.Commit, err error) (d wal.Damage, ok bool) {
	var corrupt *segment.CorruptError
	if !errors.As(err, &corrupt) {
		return d, false
	}
	d = wal.Damage{
		Kind: wal.DamagedBody, Path: corrupt.Path, Pos: corrupt.At.Pos, Segment: corrupt.At.Segment, Ref: c.Ref,
		Needed: true, Err: err,
	}
	if c.Large {
		d.Kind = wal.DamagedLarge
	}
	if c.Length >= 0 {
		d.Commit = c
	}
	return d, true
}
