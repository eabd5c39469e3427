package codec

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"reflect"
	"testing"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/fixture"
	"weida/segment"
)

func sampleHead() SnapshotHead {
	return SnapshotHead{
		Conf: ConfState{
			Voters: []base.ReplicaID{1, 2, 900}, Learners: []base.ReplicaID{7}, VotersOutgoing: []base.ReplicaID{1, 2, 3},
			LearnersNext: []base.ReplicaID{3}, AutoLeave: true,
		},
		Members: []base.Member{
			{Replica: 1, Node: 10},
			{Replica: 2, Node: 20},
			{Replica: 3, Node: 30},
			{Replica: 7, Node: 40, Learner: true},
			{Replica: 900, Node: 50},
		},
	}
}

func sampleHolder() fixture.Snapshot {
	return fixture.Snapshot{
		State: []byte("the machine's own bytes"),
		Runs:  []fixture.Run{{First: fixture.Ref(1, 4), N: 3}, {First: fixture.Ref(2, 1), N: 1 << 40}},
		Large: []segment.Commit{{Ref: fixture.Ref(2, 500), Length: 1 << 30, Digest: segment.Digest{9, 8}, Large: true}},
	}
}

func encodeSnapshot(t testing.TB, h SnapshotHead, src BodySource) []byte {
	t.Helper()
	var b bytes.Buffer
	n, err := WriteSnapshot(&b, &h, src)
	if err != nil || n != int64(b.Len()) {
		t.Fatalf("%d bytes of %d, %v", n, b.Len(), err)
	}
	return b.Bytes()
}

func TestSnapshotFile(t *testing.T) {
	head, src := sampleHead(), sampleHolder()
	b := encodeSnapshot(t, head, src)
	f, err := ReadSnapshot(bytes.NewReader(b))
	if err != nil || !reflect.DeepEqual(f.Head, head) {
		t.Fatalf("%+v, %v", f.Head, err)
	}
	want := []BodyRun{
		{First: fixture.Ref(1, 4), N: 3},
		{First: fixture.Ref(2, 1), N: 1 << 40},
		{First: src.Large[0].Ref, N: 1, Large: src.Large[0]},
	}
	for _, w := range want {
		if run, ok, err := f.NextRun(); run != w || !ok || err != nil {
			t.Fatalf("run %+v %v %v, want %+v", run, ok, err, w)
		}
	}
	for range 2 {
		if _, ok, err := f.NextRun(); ok || err != nil {
			t.Fatal("more runs than were written", err)
		}
	}
	for _, read := range []bool{true, false} { // with the runs read, then with the runs skipped
		if !read {
			f, _ = ReadSnapshot(bytes.NewReader(b))
		}
		var machine bytes.Buffer
		if _, err := f.WriteTo(&machine); err != nil || machine.String() != string(src.State) {
			t.Fatalf("machine %q, %v", machine.String(), err)
		}
	}
	empty := SnapshotHead{Empty: true}
	f, err = ReadSnapshot(bytes.NewReader(encodeSnapshot(t, empty, nil)))
	if err != nil || !f.Head.Empty {
		t.Fatalf("%+v %v", f, err)
	}
	f, err = ReadSnapshot(bytes.NewReader(encodeSnapshot(t, head, fixture.Snapshot{State: []byte("no bodies")})))
	if err != nil {
		t.Fatal(err)
	}
	if _, ok, err := f.NextRun(); ok || err != nil {
		t.Fatal("runs of a machine without bodies")
	}
}

// A snapshot that is cut before the machine's bytes, or has an invalid head, is rejected.
func TestSnapshotFileStrict(t *testing.T) {
	b := encodeSnapshot(t, sampleHead(), sampleHolder())
	for n := range len(b) - len(sampleHolder().State) {
		if err := readAll(b[:n]); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("cut to %d bytes: %v", n, err)
		}
	}
	for _, change := range []func(*SnapshotHead){
		func(h *SnapshotHead) { h.Members[1].Replica = 1 },
		func(h *SnapshotHead) { h.Members[1].Node = 0 },
		func(h *SnapshotHead) { h.Conf.Learners[0] = 8 },
		func(h *SnapshotHead) { h.Conf.Voters = make([]base.ReplicaID, configReplicasMax+1) },
	} {
		h := sampleHead()
		change(&h)
		if err := readAll(encodeSnapshot(t, h, fixture.Snapshot{State: []byte("x")})); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("%+v: %v", h, err)
		}
	}
	for at, v := range map[int]byte{0: 'x', len(SnapshotMagic): 3, len(SnapshotMagic) + 1: 4} {
		bad := bytes.Clone(b)
		bad[at] = v
		if err := readAll(bad); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("byte %d: %v", at, err)
		}
	}
}

func readAll(b []byte) error {
	f, err := ReadSnapshot(bytes.NewReader(b))
	if err != nil {
		return err
	}
	_, err = f.WriteTo(io.Discard)
	return err
}

// These are the bytes that STORE.md specifies. Changing them requires a new version.
func TestSnapshotFileGolden(t *testing.T) {
	const want = "77656964612f7273" + "01" + "02" + // magic, version, flags
		"03" + "01" + "02" + "8407" + "01" + "07" + "03" + "01" + "02" + "03" + "01" + "03" + // lists
		"05" + "01" + "0a" + "00" + "02" + "14" + "00" + "03" + "1e" + "00" + "07" + "28" + "01" + "8407" + "32" + "00" +
		"01" + "01" + "04" + "03" + "01" + "02" + "01" + "808080808020" + // runs
		"02" + "02" + "f403" + "8080808004" + "09080000000000000000000000000000" + "00" // a large body, the end
	got := encodeSnapshot(t, sampleHead(), sampleHolder())
	if hex.EncodeToString(got) != want+hex.EncodeToString(sampleHolder().State) {
		t.Fatalf("%x", got)
	}
}

func FuzzSnapshotFile(f *testing.F) {
	f.Add(encodeSnapshot(f, sampleHead(), sampleHolder()))
	f.Add(encodeSnapshot(f, SnapshotHead{Empty: true}, nil))
	f.Add([]byte("weida/rs\x01\x01\x80\x80\x80\xc0\xc0\xc0\xc0\xc0\xc00")) // a number of more than 64 bits
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := readAll(b); err != nil && !errors.Is(err, ErrSnapshot) {
			t.Fatal(err)
		}
	})
}
