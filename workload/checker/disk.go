package checker

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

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
// queue. It runs normal recovery on a copy and does not modify dir. After an error, the dumps so far are complete.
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
	log        *wal.Log
	g          segment.GroupID
	o          DiskOptions
	state      *machine.State
	lines      []Event
	compressed BodyForms
	term       segment.Term // of the last entry that state has applied
}

func dumpGroup(s *wal.Store, g segment.GroupID, o DiskOptions, note func(Event)) error {
	log, err := s.OpenLog(g)
	if err != nil {
		return fmt.Errorf("group %d: %w", uint64(g), err)
	}
	d := &diskGroup{log: log, g: g, o: o, state: new(machine.State), term: log.Recovered().Snapshot.Term}
	if err := errors.Join(d.base(), d.entries()); err != nil {
		return fmt.Errorf("group %d: %w", uint64(g), err)
	}
	r := log.Recovered()
	d.lines = append(d.lines, &DumpEnd{
		Node: o.Node, Group: uint64(g), Last: uint64(r.Last.Index), LastTerm: uint64(r.Last.Term), Commit: uint64(r.Commit),
		Next: d.state.Next(), State: DigestOf(d.state.Snapshot()), Compressed: d.compressed,
	})
	for _, e := range d.lines {
		note(e)
	}
	return nil
}

// base reads the snapshot that precedes the log.
func (d *diskGroup) base() error {
	e := &Dump{Node: d.o.Node, Group: uint64(d.g), At: d.o.At, Taken: d.o.Taken, Idle: d.o.Idle}
	d.lines = append(d.lines, e)
	r, err := d.log.OpenSnapshot()
	if errors.Is(err, wal.ErrAbsent) {
		return nil
	}
	if err != nil {
		return err
	}
	var in restoring
	known, err := raftstore.ReadMachine(r, &in)
	err = errors.Join(err, r.Close())
	if err == nil && known {
		d.state, err = in.Finish()
	}
	if err != nil {
		return err
	}
	e.Base, e.Next = uint64(d.log.Recovered().Snapshot.Index), d.state.Next()
	for _, m := range d.state.View().Peek(0, int(d.state.Next())) {
		if m.Codec != 0 {
			// A body that a later entry has settled may be gone.
			if stored, err := d.log.BodyInfo(segment.BodyRef{Term: segment.Term(m.Ref.Term), Seq: m.Ref.Seq}); err == nil {
				d.compressed.addBody(m.Codec, stored)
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

type restoring struct{ machine.Restorer }

// Write implements io.Writer.
func (r *restoring) Write(b []byte) (int, error) { return len(b), r.Restorer.Write(b) }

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
	d.lines = append(d.lines, line)
	// A larger jump is that of an operator's recovery, which records no event.
	if e.Term >= d.term+raftstore.LossTerms/2 && e.Term < d.term+10*raftstore.LossTerms {
		d.state.RecordLoss(uint64(e.Term))
	}
	if d.term = e.Term; e.Type != segment.EntryNormal {
		return nil
	}
	items, err := raftstore.ReadItems(e.Data)
	if err != nil {
		return err
	}
	for i := range items {
		if err := d.item(line, &items[i]); err != nil {
			return err
		}
	}
	return nil
}

// item applies one command, and records the message that it adds.
func (d *diskGroup) item(line *Entry, it *raftstore.Item) error {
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
	offset := d.state.Next()
	d.state.Apply(c, nil)
	if d.state.Next() == offset {
		return nil
	}
	s := Stored{offset, c.Body.Term, Message{Length: c.Length, Digest: Digest(c.Digest)}}
	if c.Kind == machine.PublishFrom || c.Kind == machine.PublishClaimed {
		s.Seq = c.Seq
		s.Producer = d.state.ProducerIn(c.Slot)
	}
	line.Adds = append(line.Adds, s)
	d.compressed.addBody(c.Codec, it.Body)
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
