package raftstore

import (
	"errors"
	"testing"

	"weida/fsync/memfs"
)

func (r *rig) openTemporary(create bool) (*kv, error) {
	m := newKV(r.t, "temporary")
	m.written = true
	_, err := r.host.OpenOwner(1, m, OwnerOptions{Create: create, Temporary: true})
	return m, err
}

// temporaryWithEntry returns a temporary group that has applied one written entry.
func (r *rig) temporaryWithEntry() *kv {
	r.t.Helper()
	m, err := r.openTemporary(true)
	if err != nil {
		r.t.Fatal(err)
	}
	tag := m.must(put("k", "v"))
	if r.settle(); m.appended(tag) != m.now().Applied {
		r.t.Fatalf("the marks are %+v", m.now())
	}
	return m
}

func (r *rig) expectNoGroups() {
	r.t.Helper()
	groups, _ := r.store.Groups()
	if left, err := r.fs.List(rigDir + "/groups"); err != nil || len(left)+len(groups) > 0 {
		r.t.Errorf("the store has the groups %v and the files %v: %v", groups, left, err)
	}
}

func TestShortLifeOfATemporaryGroupNeedsNoFlush(t *testing.T) {
	r := newRig(t)
	before := r.fl.Stats().RoundTime.Count
	r.temporaryWithEntry().group.Stop()
	if err := r.store.RemoveLog(1); err != nil {
		t.Fatal(err)
	}
	if n := r.fl.Stats().RoundTime.Count - before; n != 0 {
		t.Errorf("%d flush rounds", n)
	}
	r.expectNoGroups()
}

func TestTemporaryGroupIsFlushed(t *testing.T) {
	r := newRig(t)
	m := r.temporaryWithEntry()
	if marks := m.now(); marks.Flushed == marks.Written {
		t.Errorf("no flush has run, and the marks are %+v", marks)
	}
	r.pass(FlushTicksDefault)
	if marks := m.now(); marks.Flushed != marks.Written {
		t.Errorf("after the background flush, the marks are %+v", marks)
	}
	m.written = false
	tag := m.must(put("k", "w"))
	if r.settle(); m.now().Flushed != m.appended(tag) {
		t.Errorf("after an entry that asks for a flush, the marks are %+v", m.now())
	}
}

func TestTemporaryGroupOpensAgainInItsProcess(t *testing.T) {
	for _, duringFlush := range []bool{false, true} {
		r := newRig(t)
		m := r.temporaryWithEntry()
		if duringFlush {
			m.written = false
			m.must(note("x"))
			r.run()
		}
		m.group.Stop()
		r.settle()
		m, err := r.openTemporary(false)
		if err != nil || m.read("k") != "v" || r.fl.Stats().Errors > 0 {
			t.Errorf("stopped during a flush: %t; %v, %+v", duringFlush, err, r.fl.Stats())
		}
	}
}

func TestTemporaryGroupEndsWithItsProcess(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"a stop":      func(r *rig) { r.stop(); r.boot() },
		"a kill":      (*rig).kill,
		"a power cut": func(r *rig) { r.powerCut(memfs.KeepAll, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.temporaryWithEntry()
			end(r)
			r.expectNoGroups()
			if _, err := r.openTemporary(false); !errors.Is(err, ErrNoSuchGroup) {
				t.Errorf("the open gives %v", err)
			}
		})
	}
}
