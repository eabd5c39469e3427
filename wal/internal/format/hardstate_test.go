package format

import (
	"errors"
	iofs "io/fs"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
)

func stateOf(n int) HardState { return HardState{Term: segment.Term(n), Vote: uint64(n)*7 + 1} }

// firstState creates the hard state file of a new group.
func firstState(b *bench) error {
	return replaceFile(b.fs, b.fl, benchDir, HardStateName, NewHardStateContent(fileGroup, HardState{}))
}

func mustLoadState(t *testing.T, fs fsync.FS) *HardStateFile {
	t.Helper()
	h, err := LoadHardState(fs, benchDir, fileGroup)
	must(t, err)
	return h
}

// benchState is a disk whose hard state has been set n times.
func benchState(t *testing.T, n int) *bench {
	t.Helper()
	b := newDisk(t)
	if err := firstState(b); err != nil {
		t.Fatal(err)
	}
	h := mustLoadState(t, b.fs)
	for i := 1; i <= n; i++ {
		if err := h.Set(b.fs, b.fl, stateOf(i)); err != nil {
			t.Fatal(err)
		}
	}
	return b
}

func TestHardStateRoundTrip(t *testing.T) {
	b := newDisk(t)
	if _, err := LoadHardState(b.fs, benchDir, fileGroup); !errors.Is(err, iofs.ErrNotExist) {
		t.Fatalf("absent: %v", err)
	}
	for n := range 5 {
		b := benchState(t, n)
		h := mustLoadState(t, b.fs)
		want := stateOf(n)
		if n == 0 {
			want = HardState{}
		}
		if h.State() != want || h.Damaged {
			t.Fatalf("set %d times: %+v, repaired %v", n, h.State(), h.Damaged)
		}
		if _, err := LoadHardState(b.fs, benchDir, fileGroup+1); !IsCorrupt(err) {
			t.Fatalf("another group's hard state was taken: %v", err)
		}
	}
}

// TestHardStateOneBit flips a bit in every byte, with the newest version in either slot.
func TestHardStateOneBit(t *testing.T) {
	tier.Search(t)
	for _, sets := range []int{3, 4} {
		b := benchState(t, sets)
		path := under(HardStateName)
		for off := int64(0); off < HardStateBytes; off += tier.Size[int64](t, 13, 1) {
			flip(t, b.fs, path, off)
			h, err := LoadHardState(b.fs, benchDir, fileGroup)
			if err != nil || !h.Damaged || h.State() != stateOf(sets) {
				t.Fatalf("byte %d: %+v, %v", off, h, err)
			}
			flip(t, b.fs, path, off)
		}
		flip(t, b.fs, path, 100) // after the record
		h := mustLoadState(t, b.fs)
		if err := h.Repair(b.fs, b.fl); err != nil {
			t.Fatal(err)
		}
		if again := mustLoadState(t, b.fs); again.Damaged || again.State() != stateOf(sets) {
			t.Fatalf("after the repair: %+v", again)
		}
	}
}

// slotOf returns the positions of the copies of the slot that holds the version set n times ago.
func slotOf(sets, ago int) [2]int64 {
	pos := slotPos(uint64(1 + sets - ago))
	return [2]int64{pos, pos + BlockBytes}
}

// Stray sectors that a power cut left after the records of all copies do not invalidate the records.
func TestHardStateWithStraySectors(t *testing.T) {
	b := benchState(t, 4)
	for pos := int64(0); pos < HardStateBytes; pos += BlockBytes {
		flip(t, b.fs, under(HardStateName), pos+1024)
	}
	h := mustLoadState(t, b.fs)
	if !h.Damaged || h.State() != stateOf(4) {
		t.Fatalf("%+v", h)
	}
	must(t, h.Repair(b.fs, b.fl))
	if again := mustLoadState(t, b.fs); again.Damaged || again.State() != stateOf(4) {
		t.Fatalf("after the repair: %+v", again)
	}
}

// If both copies of the newest version are damaged, loading fails. Using the older version could cast a second vote.
func TestHardStateNewestSlotDamaged(t *testing.T) {
	for off := range int64(segment.HeaderSize + hardStateLen) {
		b := benchState(t, 4)
		for _, pos := range slotOf(4, 0) {
			flip(t, b.fs, under(HardStateName), pos+off)
		}
		if h, err := LoadHardState(b.fs, benchDir, fileGroup); !IsCorrupt(err) {
			t.Fatalf("byte %d: %+v, %v", off, h, err)
		}
	}
	b := benchState(t, 4)
	if err := b.fs.Corrupt(under(HardStateName), slotOf(4, 0)[0], slotBytes, func(p []byte) { clear(p) }); err != nil {
		t.Fatal(err)
	}
	_, err := LoadHardState(b.fs, benchDir, fileGroup)
	if !IsCorrupt(err) {
		t.Fatalf("zeros: %v", err)
	}
	mustSay(t, err, under(HardStateName), "at byte 8192", "restore the whole directory")
}

// If a power cut tears both copies at any byte while they are written, the previous version counts.
func TestHardStateTornSlot(t *testing.T) {
	b := benchState(t, 4)
	path := under(HardStateName)
	whole, err := b.fs.Bytes(path)
	if err != nil {
		t.Fatal(err)
	}
	next := appendSlot(nil, fileGroup, 6, stateOf(5))
	at := slotPos(6)
	const last = segment.HeaderSize + hardStateLen
	for cut := 1; cut < last; cut++ {
		for _, endFirst := range []bool{false, true} {
			err := b.fs.Corrupt(path, at, slotBytes, func(p []byte) {
				copy(p, whole[at:at+slotBytes])
				for _, c := range []int{0, BlockBytes} {
					if endFirst {
						copy(p[c+cut:c+BlockBytes], next[c+cut:])
					} else {
						copy(p[c:c+cut], next[c:])
					}
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			h, err := LoadHardState(b.fs, benchDir, fileGroup)
			if err != nil {
				// A splice whose end shows no trace of one of the versions cannot be distinguished from bit rot.
				if seq := segment.HeaderSize; cut > seq && cut <= last-8 {
					t.Fatalf("cut at %d, end first %v: %v", cut, endFirst, err)
				}
				continue
			}
			if n := h.State(); n != stateOf(4) && n != stateOf(5) || n == stateOf(5) && !endFirst && cut <= last-8 {
				t.Fatalf("cut at %d, end first %v: %+v", cut, endFirst, h.State())
			}
		}
	}
}

// TestHardStateLostWrite covers a slot that holds an older version than it should.
func TestHardStateLostWrite(t *testing.T) {
	b := benchState(t, 3)
	path := under(HardStateName)
	old, err := b.fs.Bytes(path)
	if err != nil {
		t.Fatal(err)
	}
	h := mustLoadState(t, b.fs)
	for n := 4; n <= 7; n++ {
		if err := h.Set(b.fs, b.fl, stateOf(n)); err != nil {
			t.Fatal(err)
		}
	}
	at := slotOf(7, 0)[0]
	if err := b.fs.Corrupt(path, at, slotBytes, func(p []byte) { copy(p, old[at:]) }); err != nil {
		t.Fatal(err)
	}
	if h, err := LoadHardState(b.fs, benchDir, fileGroup); !IsCorrupt(err) {
		t.Fatalf("%+v, %v", h, err)
	}
}

func TestHardStateOtherVersion(t *testing.T) {
	for _, blocks := range [][]int64{{0, 1, 2, 3}, {2, 3}, {3}} {
		b := benchState(t, 4)
		for _, n := range blocks {
			otherVersion(t, b.fs, under(HardStateName), n*BlockBytes)
		}
		_, err := LoadHardState(b.fs, benchDir, fileGroup)
		if !IsVersion(err) {
			t.Fatalf("blocks %v: %v", blocks, err)
		}
	}
}

// After a failed flush, no later Set succeeds.
func TestHardStatePoisonIsFinal(t *testing.T) {
	b := benchState(t, 2)
	h := mustLoadState(t, b.fs)
	f := faultfs.New(b.fs)
	f.Fail(faultfs.Match{Op: faultfs.OpSync, Path: HardStateName}, 1, 1, errBroken)
	first := h.Set(f, b.fl, stateOf(3))
	if !errors.Is(first, fsync.ErrPoisoned) {
		t.Fatal(first)
	}
	if again := h.Set(f, b.fl, stateOf(4)); again == nil || again.Error() != first.Error() {
		t.Fatalf("set after a failed flush: %v", again)
	}
	if h.State() != stateOf(2) {
		t.Fatalf("%+v", h.State())
	}
	b.fs.PowerCut(memfs.KeepNone, nil)
	if s := mustLoadState(t, b.fs).State(); s != stateOf(2) {
		t.Fatalf("%+v", s)
	}
}
