package raftstore

import (
	"path/filepath"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/segment"
)

// filledRig returns a group with 60 bodies, on a disk that another program has filled to the last block.
func filledRig(t *testing.T, reserve bool) (*rig, *kv) {
	t.Helper()
	r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1}}
	r.wal.SegmentBytes, r.wal.ReserveFile = 512<<10, reserve
	r.disk.SetCapacity(20 << 20)
	r.boot()
	m := newKV(t, "a")
	r.open(1, m)
	if r.pass(2 * diskPollTicks); r.holdsReserve() {
		t.Error("an empty store holds a reserve file")
	}
	putBodies(t, m, 60, segment.InlineMax, r.settle)
	r.pass(diskPollTicks)
	r.disk.SetCapacity(r.disk.Used())
	if r.pass(spaceLimitTicks); r.holdsReserve() != reserve {
		t.Fatalf("the reserve file is held: %v, want %v", !reserve, reserve)
	}
	return r, m
}

func (r *rig) holdsReserve() bool {
	f, err := r.disk.Open(filepath.Join(r.host.o.Store.Dir(), "LOCK.tmp"), fsync.ReadOnly)
	return err == nil && f.Close() == nil
}

func TestSpaceReturnsOnAFilledDisk(t *testing.T) {
	r, m := filledRig(t, true)
	consume(m, 60)
	r.pass(spaceLimitTicks)
	wantSpace(t, m, emptyLogMax)
	m.must(put("new", "taken"))
	if r.settle(); m.read("new") != "taken" {
		t.Error("the new body differs")
	}
	if !r.holdsReserve() {
		t.Error("the reserve file was not created again")
	}
	if r.stop(); r.holdsReserve() {
		t.Error("the reserve file outlasts a clean stop")
	}
}

func TestReserveFileIsReleasedForARefusedCommand(t *testing.T) {
	r, m := filledRig(t, true)
	for i := 0; r.holdsReserve(); i++ {
		if i == 2000 {
			t.Fatal("the reserve file is still held")
		}
		m.must(del(strings.Repeat("k", 200)), del(strings.Repeat("l", 200)))
		if r.settle(); i%100 == 99 {
			r.host.disk.poll()
		}
	}
	consume(m, 60)
	r.pass(spaceLimitTicks)
	wantSpace(t, m, emptyLogMax)
	r.stop()
}

func TestReserveFileLetsAKilledNodeStartOnAFilledDisk(t *testing.T) {
	r, _ := filledRig(t, true)
	r.kill()
	m := newKV(t, "a again")
	r.open(1, m)
	consume(m, 60)
	r.pass(spaceLimitTicks)
	wantSpace(t, m, emptyLogMax)
	r.stop()
}

// However long the disk was full, a little free space is used within seconds.
func TestSpaceReturnsSoonAfterALongFullDisk(t *testing.T) {
	r, m := filledRig(t, false)
	consume(m, 60)
	r.pass(200 * ticksPerSecond)
	r.disk.SetCapacity(r.disk.Used() + 160<<10)
	r.pass(12 * ticksPerSecond)
	wantSpace(t, m, emptyLogMax)
	r.stop()
}
