package raftstore

import (
	"errors"
	"testing"

	"weida/fsync/memfs"
	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// discardingKV deletes the keys whose bodies are missing.
type discardingKV struct{ *kv }

func (m discardingKV) DiscardAbsent(log *LogReader) (n uint64) {
	for key, value := range m.state {
		if log.Lacks(value.Body) {
			delete(m.state, key)
			m.group.Release(value.Body.Ref)
			n++
		}
	}
	return n
}

// A follower has a tombstone for a body, and not the entry that settled it. It takes the group over without that body.
func TestRecoveryDiscardsTombstones(t *testing.T) {
	c := newClusterWith(t, 3, 23, HostOptions{Shards: 1})
	c.openAll(1, 3)
	lead := c.leader(1)
	lead.kvs[1].must(put("kept", "a body"))
	c.tick(4)
	late := c.rest(lead)[0]
	c.close(late, 1)
	log, err := late.store.OpenLog(1)
	if err != nil {
		t.Fatal(err)
	}
	end := wal.Mark{Term: log.Last().Term, Index: log.Last().Index + 1}
	gone := segment.Commit{Ref: BodyRef{Term: end.Term, Seq: 99}, Length: 4, Digest: segment.DigestOf([]byte("gone"))}
	commands := codec.AppendCommand(codec.AppendCommandCount(nil, 1), put("gone", "gone").Command, true)
	data := segment.AppendData(nil, []segment.Commit{gone}, commands)
	err = appendNow(log, &wal.Append{
		Voids:   []wal.Void{{Ref: gone.Ref, Settled: end.Index + 1}},
		Entries: []segment.Entry{{Term: end.Term, Index: end.Index, Data: data}},
	})
	if err = errors.Join(err, log.Close()); err != nil {
		t.Fatal(err)
	}

	var last wal.Mark
	var discarded uint64
	r := &Recovery{Self: replicaOn(3), SkipTerms: 1000, Done: func(m wal.Mark, n uint64) { last, discarded = m, n }}
	open := func() error {
		m := newKV(t, "recovered")
		m.replica = true
		g, err := late.host.OpenOwner(1, discardingKV{m}, OwnerOptions{Dissolved: true, Recovery: r})
		if err == nil {
			late.kvs[1], m.group = m, g
		}
		return err
	}
	if err := open(); !errors.Is(err, errNotDissolved) {
		t.Fatalf("a log that names a replica from after the recovery: %v", err)
	}
	r.Self = 1000
	if err := open(); err != nil || last != end || discarded != 1 {
		t.Fatalf("kept %+v of %+v and discarded %d: %v", last, end, discarded, err)
	}
	c.crash(late, true, memfs.KeepNone)
	c.start(late)
	m := c.openOwner(late, 1, OwnerOptions{})
	if _, ok := m.state["gone"]; ok || m.read("kept") != "a body" || m.term < end.Term+1000 {
		t.Errorf("after a power cut it has %v in term %d", m.state, m.term)
	}
}
