package format

import (
	"errors"
	iofs "io/fs"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
)

// exampleManifest has rows of every kind. TestManifestDecodeEncode covers all fields.
func exampleManifest() Manifest {
	older, newer := Mark{Term: 2, Index: 99}, Mark{Term: 3, Index: 205}
	return Manifest{
		Seq: 41, Next: 9, Promise: segment.Position{Segment: 7, Pos: 4096},
		Segments:    []SegmentInfo{{Number: 5, State: Sealed, Last: newer}, {Number: 7, Limit: 4096}, {Number: 8}},
		Snapshots:   []SnapshotInfo{{Mark: older, Size: 500}, {Mark: newer, Digest: segment.Digest{3}}},
		Compactions: []Compaction{{From: 5, To: 8}},
		Dropped:     Dropped{Upto: older, Commit: 210},
	}
}

func mustSaveManifest(t *testing.T, b *bench, m Manifest) {
	t.Helper()
	must(t, SaveManifest(b.fs, b.fl, benchDir, fileGroup, &m))
}

func TestManifestRoundTrip(t *testing.T) {
	b := newDisk(t)
	if _, _, err := LoadManifest(b.fs, benchDir, fileGroup); !errors.Is(err, iofs.ErrNotExist) {
		t.Fatalf("absent: %v", err)
	}
	want := exampleManifest()
	mustSaveManifest(t, b, want)
	want.Seq++
	got, repaired, err := LoadManifest(b.fs, benchDir, fileGroup)
	if err != nil || repaired {
		t.Fatal(err, repaired)
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Fatal(d)
	}
	if _, _, err := LoadManifest(b.fs, benchDir, fileGroup+1); !IsCorrupt(err) {
		t.Fatalf("another group's manifest was taken: %v", err)
	}
}

// TestManifestOneBit flips a bit in every byte. The other copy is used, and the damage is reported.
func TestManifestOneBit(t *testing.T) {
	tier.Search(t)
	b := newDisk(t)
	mustSaveManifest(t, b, exampleManifest())
	want, _, err := LoadManifest(b.fs, benchDir, fileGroup)
	if err != nil {
		t.Fatal(err)
	}
	path := under(ManifestName)
	whole, err := b.fs.Bytes(path)
	if err != nil {
		t.Fatal(err)
	}
	for off := int64(0); off < int64(len(whole)); off += tier.Size[int64](t, 13, 1) {
		flip(t, b.fs, path, off)
		got, repaired, err := LoadManifest(b.fs, benchDir, fileGroup)
		if err != nil || !repaired || !cmp.Equal(want, got) {
			t.Fatalf("byte %d: repaired %v, %v", off, repaired, err)
		}
		flip(t, b.fs, path, off)
	}
}

// TestManifestBothCopies damages both copies in the same place.
func TestManifestBothCopies(t *testing.T) {
	b := newDisk(t)
	mustSaveManifest(t, b, exampleManifest())
	path := under(ManifestName)
	whole, err := b.fs.Bytes(path)
	if err != nil {
		t.Fatal(err)
	}
	half := int64(len(whole) / 2)
	m := exampleManifest()
	record := segment.SizeOf(len(EncodeManifest(&m)))
	for off := range half {
		flip(t, b.fs, path, off)
		flip(t, b.fs, path, off+half)
		_, repaired, err := LoadManifest(b.fs, benchDir, fileGroup)
		switch inPadding := off >= record; {
		case inPadding && (err != nil || !repaired), !inPadding && !IsCorrupt(err):
			t.Fatalf("byte %d: repaired %v, %v", off, repaired, err)
		case off == 0:
			mustSay(t, err, path, "at byte 0", "nothing was cut or deleted",
				"are a majority, restore nothing", "on a single node, stop the node and restore the whole directory")
		}
		flip(t, b.fs, path, off)
		flip(t, b.fs, path, off+half)
	}
}

func TestManifestCutShortOrGrown(t *testing.T) {
	tier.Search(t)
	b := newDisk(t)
	mustSaveManifest(t, b, exampleManifest())
	path := under(ManifestName)
	whole, err := b.fs.Bytes(path)
	if err != nil {
		t.Fatal(err)
	}
	want, _, _ := LoadManifest(b.fs, benchDir, fileGroup)
	record := segment.SizeOf(len(EncodeManifest(&want)))
	for n := int64(len(whole)) - 1; n >= 0; n -= tier.Size[int64](t, 13, 1) {
		if err := b.fs.Truncate(path, n); err != nil {
			t.Fatal(err)
		}
		got, repaired, err := LoadManifest(b.fs, benchDir, fileGroup)
		switch {
		case n >= record && (err != nil || !repaired || !cmp.Equal(want, got)):
			t.Fatalf("cut to %d bytes: repaired %v, %v", n, repaired, err)
		case n < record && !IsCorrupt(err):
			t.Fatalf("cut to %d bytes: %v", n, err)
		}
	}
	b = newDisk(t)
	mustSaveManifest(t, b, exampleManifest())
	f, err := b.fs.Open(path, fsync.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{1}, int64(len(whole))+100); err != nil {
		t.Fatal(err)
	}
	got, repaired, err := LoadManifest(b.fs, benchDir, fileGroup)
	if err != nil || !repaired || !cmp.Equal(want, got) {
		t.Fatalf("grown: repaired %v, %v", repaired, err)
	}
}

// TestManifestUnreadableCopy lets the disk refuse to read one copy.
func TestManifestUnreadableCopy(t *testing.T) {
	b := newDisk(t)
	mustSaveManifest(t, b, exampleManifest())
	for nth := 1; nth <= 2; nth++ {
		f := faultfs.New(b.fs)
		f.Fail(faultfs.Match{Op: faultfs.OpRead}, nth, 1, errBroken)
		m, repaired, err := LoadManifest(f, benchDir, fileGroup)
		if err != nil || !repaired || m.Seq != 42 {
			t.Fatalf("read %d: repaired %v, %v", nth, repaired, err)
		}
	}
	f := faultfs.New(b.fs)
	f.Fail(faultfs.Match{Op: faultfs.OpRead}, 1, -1, errBroken)
	if _, _, err := LoadManifest(f, benchDir, fileGroup); !errors.Is(err, errBroken) || IsCorrupt(err) {
		t.Fatalf("an unreadable disk is called %v", err)
	}
}

func TestManifestOtherVersion(t *testing.T) {
	b := newDisk(t)
	mustSaveManifest(t, b, exampleManifest())
	path := under(ManifestName)
	whole, err := b.fs.Bytes(path)
	if err != nil {
		t.Fatal(err)
	}
	otherVersion(t, b.fs, path, 0)
	otherVersion(t, b.fs, path, int64(len(whole)/2))
	_, _, err = LoadManifest(b.fs, benchDir, fileGroup)
	if v, ok := errors.AsType[*segment.VersionError](err); !ok || v.Got != 5 || v.Want != 4 {
		t.Fatal(err)
	}
	mustSay(t, err, path, "format version 5", "start a build that knows it")
}

// A record that verifies but violates an invariant is refused.
func TestManifestFlaws(t *testing.T) {
	for name, spoil := range map[string]func(*Manifest){
		"order":     func(m *Manifest) { m.Segments[1].Number = 5 },
		"next":      func(m *Manifest) { m.Next = 8 },
		"no next":   func(m *Manifest) { *m = Manifest{} },
		"state":     func(m *Manifest) { m.Segments[0].State = 2 },
		"negative":  func(m *Manifest) { m.Segments[0].Size = -1 },
		"snapshots": func(m *Manifest) { m.Snapshots[1].Mark.Index = 99 },
		"snap size": func(m *Manifest) { m.Snapshots[1].Size = -1 },
		"promise":   func(m *Manifest) { m.Promise.Segment = 9 },
		"no commit": func(m *Manifest) { m.Dropped.Commit = 98 },
	} {
		m := exampleManifest()
		spoil(&m)
		if _, cause := decodeManifest(EncodeManifest(&m)); cause == "" {
			t.Errorf("%s: taken", name)
		}
	}
	m := exampleManifest()
	body := EncodeManifest(&m)
	for n := range body {
		if _, cause := decodeManifest(body[:n]); cause == "" {
			t.Errorf("cut to %d bytes: taken", n)
		}
	}
}

// Every valid manifest survives encoding and decoding. A changed byte never makes the decoder panic or return an
// invalid manifest.
func TestManifestDecodeEncode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawManifest(t)
		if flaw := m.flaw(); flaw != "" {
			t.Fatalf("drawn with a flaw: %s", flaw)
		}
		body := EncodeManifest(&m)
		got, cause := decodeManifest(body)
		if d := cmp.Diff(m, got); cause != "" || d != "" {
			t.Fatal(cause, d)
		}
		body[rapid.IntRange(0, len(body)-1).Draw(t, "at")] ^= rapid.Byte().Draw(t, "flip")
		if got, cause := decodeManifest(body); cause == "" && got.flaw() != "" {
			t.Fatal(got.flaw())
		}
	})
}

func drawManifest(t *rapid.T) (m Manifest) {
	u := func(name string) uint64 { return rapid.Uint64().Draw(t, name) }
	size := func(name string) int64 { return rapid.Int64Range(0, 1<<62).Draw(t, name) }
	mark := func(name string) Mark { return Mark{segment.Term(u(name)), segment.Index(u(name))} }
	m.Seq, m.Next = u("seq"), 1
	for range rapid.IntRange(0, 5).Draw(t, "segments") {
		s := SegmentInfo{
			Number: m.Next, Salt: segment.Salt(u("salt")), State: SegmentState(rapid.IntRange(0, 1).Draw(t, "state")),
			Base: segment.Index(u("base")), Size: size("size"), FooterPos: size("footer"), Last: mark("last"),
			FirstRef: segment.BodyRef{Term: segment.Term(u("term")), Seq: u("first")},
			LastRef:  segment.BodyRef{Seq: u("lastref")},
			Bodies:   size("bodies"), Chain: segment.Chain(u("chain")), Limit: size("limit"),
			Named: segment.Index(u("named")), Large: size("large"), Payload: size("payload"),
		}
		m.Segments = append(m.Segments, s)
		m.Next += segment.Number(rapid.Uint64Range(1, 1<<40).Draw(t, "gap"))
	}
	m.Dropped = Dropped{Upto: mark("upto"), Chain: segment.Chain(u("dropped chain"))}
	m.Dropped.Commit = segment.Index(rapid.Uint64Min(uint64(m.Dropped.Upto.Index)).Draw(t, "commit"))
	index := segment.Index(0)
	for range rapid.IntRange(0, 3).Draw(t, "snapshots") {
		index += segment.Index(rapid.Uint64Range(1, 1<<40).Draw(t, "index"))
		s := SnapshotInfo{Mark: Mark{segment.Term(u("term")), index}, Size: size("size"), Salt: segment.Salt(u("salt"))}
		s.Length, s.Digest[3] = size("length"), rapid.Byte().Draw(t, "digest")
		m.Snapshots = append(m.Snapshots, s)
	}
	for range rapid.IntRange(0, 3).Draw(t, "compactions") {
		m.Compactions = append(m.Compactions, Compaction{segment.Number(u("from")), segment.Number(u("to"))})
	}
	if m.Next > 1 {
		m.Promise = segment.Position{Segment: m.Next - 1, Pos: size("promise")}
	}
	return m
}
