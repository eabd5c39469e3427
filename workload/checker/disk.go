package checker

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	machine "weida/broker/queue"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// controlGroup is the registry's group, which holds no queue.
const controlGroup segment.GroupID = 1

// DiskOptions describe a disk for DumpDisk. See Dump for Taken and Idle.
type DiskOptions struct {
	Node  string
	At    DumpAt
	Taken Time
	Idle  bool
	// Scratch holds a temporary copy of the data directory. The default is os.TempDir.
	Scratch string
}

// DumpDisk passes the contents of a stopped node's data directory to note: a Dump, the entries and a DumpEnd for each
// queue and each pool. A queue in a pool has only the entries that name it.
//
// It runs normal recovery on a copy and does not modify dir. After an error, the dumps so far are complete.
func DumpDisk(dir string, o DiskOptions, note func(Event)) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("history: dump the disk of %s: %w", o.Node, err)
		}
	}()
	tmp, err := os.MkdirTemp(o.Scratch, "history-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	data := filepath.Join(tmp, "data")
	if err := os.CopyFS(data, os.DirFS(dir)); err != nil {
		return err
	}
	boot := [16]byte{1} // matches no kernel's boot id, so recovery assumes a power cut
	if o.At != AtPowerCut {
		if boot, err = fsync.BootID(dir); err != nil {
			return err
		}
	}
	// The copy is thrown away, and a flush would wait for whatever else is written to its file system.
	files := faultfs.New(fsync.OS())
	files.IgnoreSync("")
	files.IgnoreDirSync("")
	files.IgnoreSyncFS()
	s, err := wal.OpenStore(files, data, wal.Options{
		Flusher: fsync.NewFlusher(fsync.Options{Strategy: fsync.Files}), Boot: boot,
	})
	if err != nil {
		return err
	}
	groups, err := s.Groups()
	for _, g := range groups {
		if err == nil && g != controlGroup {
			err = dumpGroup(s, g, o, note)
		}
	}
	return errors.Join(err, s.Abandon())
}

// diskGroup is one group that is being dumped.
type diskGroup struct {
	log  *wal.Log
	g    segment.GroupID
	o    DiskOptions
	own  *diskQueue   // has every entry
	term segment.Term // of the last entry that was applied

	// Of a pool.
	members map[uint64]*diskQueue // by uid
	leftAt  uint64                // the highest registry version of a leave
}

// diskQueue is the dump of one queue.
type diskQueue struct {
	start      *Dump
	entries    []*Entry
	state      *machine.State
	compressed BodyForms
}

func (d *diskGroup) newQueue(uid uint64) *diskQueue {
	start := &Dump{Node: d.o.Node, Group: uid, At: d.o.At, Taken: d.o.Taken, Idle: d.o.Idle}
	return &diskQueue{start: start, state: new(machine.State)}
}

// all returns the group's own queue, and then its members.
func (d *diskGroup) all() []*diskQueue {
	list := []*diskQueue{d.own}
	for _, uid := range slices.Sorted(maps.Keys(d.members)) {
		list = append(list, d.members[uid])
	}
	return list
}

func dumpGroup(s *wal.Store, g segment.GroupID, o DiskOptions, note func(Event)) error {
	log, err := s.OpenLog(g)
	if err != nil {
		return fmt.Errorf("group %d: %w", uint64(g), err)
	}
	r := log.Recovered()
	d := &diskGroup{log: log, g: g, o: o, term: r.Snapshot.Term, members: make(map[uint64]*diskQueue)}
	d.own = d.newQueue(uint64(g))
	if err := errors.Join(d.base(), d.entries()); err != nil {
		return fmt.Errorf("group %d: %w", uint64(g), err)
	}
	for _, q := range d.all() {
		note(q.start)
		for _, e := range q.entries {
			note(e)
		}
		end := &DumpEnd{
			Node: o.Node, Group: q.start.Group, Last: uint64(r.Last.Index), LastTerm: uint64(r.Last.Term),
			Commit: uint64(r.Commit), Next: q.state.Next(), State: DigestOf(q.state.Snapshot()), Compressed: q.compressed,
		}
		if q == d.own {
			end.Members = slices.Sorted(maps.Keys(d.members))
		}
		note(end)
	}
	return nil
}

// base reads the snapshot that precedes the log.
func (d *diskGroup) base() error {
	r, err := d.log.OpenSnapshot()
	if errors.Is(err, wal.ErrAbsent) {
		return nil
	}
	if err != nil {
		return err
	}
	d.own.start.Base = uint64(d.log.Recovered().Snapshot.Index)
	var in bytes.Buffer
	known, err := raftstore.ReadMachine(r, &in)
	if err = errors.Join(err, r.Close()); err != nil || !known {
		return err
	}
	if state, isPool := bytes.CutPrefix(in.Bytes(), []byte{poolSnapshot}); isPool {
		return d.restorePool(state)
	}
	return d.restore(d.own, in.Bytes())
}

// restore gives a queue its state from the snapshot.
func (d *diskGroup) restore(q *diskQueue, state []byte) error {
	var in machine.Restorer
	err := in.Write(state)
	if err != nil {
		return err
	}
	restored, err := in.Finish()
	if err != nil {
		return err
	}
	q.state = restored
	e := q.start
	e.Base = d.own.start.Base
	e.Next = q.state.Next()
	for _, m := range q.state.View().Peek(0, int(q.state.Next())) {
		if m.Codec != 0 {
			// A body that a later entry has settled may be gone.
			if stored, err := d.log.BodyInfo(segment.BodyRef{Term: segment.Term(m.Ref.Term), Seq: m.Ref.Seq}); err == nil {
				q.compressed.addBody(m.Codec, stored)
			}
		}
		if n := len(e.Held); n > 0 && e.Held[n-1].Offset+e.Held[n-1].Count == m.Offset {
			e.Held[n-1].Count++
		} else {
			e.Held = append(e.Held, Run{m.Offset, 1})
		}
	}
	return nil
}

// entries reads the log after the snapshot.
func (d *diskGroup) entries() error {
	next := max(d.log.First(), d.log.Recovered().Snapshot.Index+1)
	for last := d.log.Last().Index; next <= last; {
		list, err := d.log.Entries(next, last+1, 1<<20)
		if err != nil {
			return err
		}
		for i := range list {
			if err := d.entry(&list[i]); err != nil {
				return fmt.Errorf("entry %d: %w", uint64(list[i].Index), err)
			}
		}
		next += segment.Index(len(list))
	}
	return nil
}

func (d *diskGroup) entry(e *segment.Entry) error {
	line := &Entry{
		Node: d.o.Node, Group: uint64(d.g), Index: uint64(e.Index), Term: uint64(e.Term),
		Sum: DigestOf(append([]byte{byte(e.Type)}, e.Data...)),
	}
	d.own.entries = append(d.own.entries, line)
	// A larger jump is that of an operator's recovery, which records no event.
	if e.Term >= d.term+raftstore.LossTerms/2 && e.Term < d.term+10*raftstore.LossTerms {
		for _, q := range d.all() {
			q.state.RecordLoss(uint64(e.Term))
		}
	}
	if d.term = e.Term; e.Type != segment.EntryNormal {
		return nil
	}
	items, err := raftstore.ReadItems(e.Data)
	if err != nil {
		return err
	}
	if len(items) > 0 && isPoolCommand(items[0].Command) {
		return d.applyPool(items)
	}
	return d.apply(d.own, items)
}

// apply applies a queue's items of the latest entry.
func (d *diskGroup) apply(q *diskQueue, items []raftstore.Item) error {
	e := d.own.entries[len(d.own.entries)-1]
	if len(q.entries) == 0 || q.entries[len(q.entries)-1].Index != e.Index {
		q.entries = append(q.entries, &Entry{Node: e.Node, Group: q.start.Group, Index: e.Index, Term: e.Term, Sum: e.Sum})
	}
	for i := range items {
		if err := d.item(q, &items[i]); err != nil {
			return err
		}
	}
	return nil
}

// item applies one command, and records the message that it adds.
func (d *diskGroup) item(q *diskQueue, it *raftstore.Item) error {
	c, err := machine.Decode(it.Command)
	if err != nil {
		return err
	}
	if it.HasBody {
		c.Body = machine.Ref{Term: uint64(it.Body.Ref.Term), Seq: it.Body.Ref.Seq}
		if c.Codec == 0 { // otherwise the command describes the original
			c.Length, c.Digest = it.Body.Length, it.Body.Digest
		}
		if it.Body.Large {
			c.Large = &machine.Large{Length: it.Body.Length, Digest: it.Body.Digest}
		}
	}
	line, offset := q.entries[len(q.entries)-1], q.state.Next()
	q.state.Apply(c, nil)
	if q.state.Next() == offset {
		return nil
	}
	s := Stored{offset, c.Body.Term, Message{Length: c.Length, Digest: Digest(c.Digest)}}
	if c.Kind == machine.PublishFrom || c.Kind == machine.PublishClaimed {
		s.Seq = c.Seq
		s.Producer = q.state.ProducerIn(c.Slot)
	}
	line.Adds = append(line.Adds, s)
	q.compressed.addBody(c.Codec, it.Body)
	if !d.intact(it.Body) {
		line.Missing = append(line.Missing, offset)
	}
	return nil
}

// intact reports whether the log has a readable body or a tombstone.
func (d *diskGroup) intact(c segment.Commit) bool {
	r, err := d.log.OpenBody(c)
	if errors.Is(err, wal.ErrAbsent) {
		ok, err := d.log.Holds(c)
		return ok && err == nil
	}
	if err != nil {
		return false
	}
	_, err = io.Copy(io.Discard, r)
	return errors.Join(err, r.Close()) == nil
}
