//go:build full

package connectortest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/connector"
	"weida/broker/control"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
)

func (r *rig) rename(from, to string) {
	r.T.Helper()
	r.Check(os.Rename(r.path(from), r.path(to)))
}

// untilAccepted waits until a sink has accepted n messages.
func (u *run) untilAccepted(n uint64) {
	u.r.T.Helper()
	u.until("accepted", func(s connector.Status) bool { return s.Messages >= n })
}

// rotations are the ways in which a sink's file "f" is taken away. kept is what is under that name afterwards, if the
// file held "old\n".
var rotations = []struct {
	name   string
	rotate func(*rig)
	kept   string
}{
	{"unlink", func(r *rig) { r.remove("f") }, ""},
	{"rename", func(r *rig) { r.rename("f", "f.1") }, ""},
	{"rename and create", func(r *rig) { r.rename("f", "f.1"); r.write("f", "") }, ""},
	{"truncate", func(r *rig) { r.write("f", "") }, ""},
	{"replace by a copy", func(r *rig) { r.write("copy", "old\n"); r.rename("copy", "f") }, "old\n"},
}

// A file is rotated while the sink is idle, just before a write, or just before a flush. The messages that follow are
// in the file that has the name.
func TestSinkFollowsRotation(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		lines := numbered(1, 100)
		for _, c := range rotations {
			for when, op := range map[string]faultfs.Op{"idle": "", "write": faultfs.OpWrite, "flush": faultfs.OpSync} {
				t.Logf("%s, at: %s", c.name, when)
				disk, o := faultfs.New(fsync.OS()), r.options(sinkSpec())
				o.Files = truncatable{disk}
				r.write("f", "")
				r.write("f.1", "old\n")
				u := r.run(o)
				r.publish("old")
				u.untilAccepted(1)
				if op == "" {
					c.rotate(r)
					r.publish(lines...)
				} else {
					gate := disk.Gate(faultfs.Match{Op: op, Path: "f"})
					r.publish(lines...)
					<-gate.Entered()
					c.rotate(r)
					gate.Open()
				}
				u.wantFile(101, c.kept+text(lines))
				if got := r.read("f.1"); got != "old\n" || r.left() != 0 {
					t.Errorf("the rotated file holds %.40q, and %d messages are left", got, r.left())
				}
			}
		}
	})
}

// truncatable is a faultfs on the real file system whose files can be truncated.
type truncatable struct{ *faultfs.FS }

type truncatableFile struct {
	fsync.File
	real fsync.File
}

func (f truncatableFile) Truncate(size int64) error { return fsync.Cut(f.real, size) }

func (f truncatableFile) Close() error {
	if err := f.real.Close(); err != nil {
		return err
	}
	return f.File.Close()
}

func (d truncatable) Open(name string, access fsync.Access) (fsync.File, error) {
	f, err := d.FS.Open(name, access)
	if err != nil {
		return nil, err
	}
	second, err := fsync.OS().Open(name, access)
	if err != nil {
		return nil, err
	}
	return truncatableFile{f, second}, nil
}

// Another file with content takes the name. The sink does not touch it, and the messages stay in the queue.
func TestSinkStopsAtForeignFile(t *testing.T) {
	const foreign = "written by another program\n"
	for name, replace := range map[string]func(*rig){
		"renamed":  func(r *rig) { r.write("other", foreign); r.rename("other", "f") },
		"in place": func(r *rig) { r.write("f", foreign) },
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := newRig(t)
			u := r.run(r.options(sinkSpec()))
			r.publish("old")
			u.untilAccepted(1)
			replace(r)
			r.publish("new")
			u.until("stopped", func(s connector.Status) bool { return s.Reason == "FileChanged" || s.Messages > 1 })
			u.stop()
			if got := r.read("f"); got != foreign || r.left() != 1 {
				t.Errorf("the file holds %q, and %d messages are left", got, r.left())
			}
		})
	}
}

// A rotated file is moved back over the sink's new, empty one. The accepted messages in it are not cut.
func TestSinkKeepsFileThatIsMovedBack(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f.1", "accepted earlier\n")
		u := r.run(r.options(sinkSpec()))
		u.untilWhy(control.Ready, "")
		u.stop()
		r.rename("f.1", "f")
		r.publish("new")
		r.run(r.options(sinkSpec())).wantFile(1, "accepted earlier\nnew\n")
	})
}

// Lines that were written just before a source's file was renamed are published before the source stops.
func TestSourceFinishesRenamedFile(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f", "one\n")
		disk, o := faultfs.New(fsync.OS()), r.options(sourceSpec())
		o.Files = disk
		u := r.run(o)
		u.untilAt(1)
		gate := disk.Gate(faultfs.Match{Op: faultfs.OpOpen, Path: "f"})
		<-gate.Entered()
		r.grow("f", "two\n")
		r.rename("f", "f.1")
		r.write("f", "another file\n")
		gate.Open()
		u.untilWhy(control.Degraded, "FileChanged")
		u.stop()
		r.holds(1, "one", "two")
	})
}

// A source's file is truncated and grows again between two reads. The source must not go on in the middle of it.
func TestSourceNoticesTruncationBetweenReads(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		before, after := strings.Repeat("a", 9999), strings.Repeat("b", 7776)
		r.write("f", strings.Repeat(before+"\n", 20))
		o := r.options(sourceSpec())
		o.Files = &rewritten{
			FS: fsync.OS(), rewrite: func() { r.write("f", strings.Repeat(after+"\n", 40)) },
			isDue: func(end int64) bool { return end > 100_000 },
		}
		u := r.run(o)
		u.until("stopped", func(s connector.Status) bool { return s.Phase == control.Degraded || s.Position >= 20 })
		u.stop()
		for _, m := range r.inQueue() {
			if m.body != before {
				t.Fatalf("line %d has %d bytes and ends with %q", m.seq, len(m.body), m.body[len(m.body)-1:])
			}
		}
		r.run(r.options(sourceSpec())).untilWhy(control.Degraded, "FileChanged")
	})
}

// Another program rewrites a source's file before any one of its reads. The queue never gets lines of both contents.
func TestSourceNoticesRewriteBeforeAnyRead(t *testing.T) {
	const before, after = "one\ntwo\nthree\n", "ONE\nTWO\nTHREE\nFOUR\n"
	for nth := 1; nth <= 20; nth++ {
		virtual.Run(t, fmt.Sprint(nth), func(t *testing.T) {
			r := newRig(t)
			r.write("f", before)
			o, reads := r.options(sourceSpec()), 0
			o.Files = &rewritten{
				FS: fsync.OS(), rewrite: func() { r.write("f", after) },
				isDue: func(int64) bool { reads++; return reads == nth },
			}
			u := r.run(o)
			u.until("stopped", func(s connector.Status) bool { return s.Reason == "FileChanged" || s.Position == 4 })
			u.stop()
			got := ""
			for _, m := range r.inQueue() {
				got += m.body + "\n"
			}
			if got != after && !strings.HasPrefix(before, got) {
				t.Errorf("the queue has %q", got)
			}
		})
	}
}

// rewritten is a file system that calls rewrite once, before the first read of the file "f" for whose end isDue holds.
type rewritten struct {
	fsync.FS
	isDue   func(end int64) bool
	rewrite func()
}

type rewrittenFile struct {
	fsync.File
	disk *rewritten
}

func (d *rewritten) Open(name string, access fsync.Access) (fsync.File, error) {
	f, err := d.FS.Open(name, access)
	if err != nil || filepath.Base(name) != "f" {
		return f, err
	}
	return rewrittenFile{f, d}, nil
}

func (f rewrittenFile) ReadAt(p []byte, off int64) (int, error) {
	if f.disk.rewrite != nil && f.disk.isDue(off+int64(len(p))) {
		f.disk.rewrite()
		f.disk.rewrite = nil
	}
	return f.File.ReadAt(p, off)
}
