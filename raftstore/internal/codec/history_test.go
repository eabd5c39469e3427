package codec

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"weida/raftstore/internal/fixture"
	"weida/segment"
	"weida/wal"
)

var sampleTerms = []TermStart{{Index: 1, Term: 1}, {Index: 2, Term: 3, ID: 300}}

func TestHistoryFrame(t *testing.T) {
	want := History{Terms: sampleTerms, Commit: 9}
	b := AppendHistory(nil, want)
	if got := hex.EncodeToString(b); got != "050902"+"010100"+"0203ac02" {
		t.Errorf("the bytes are %s", got)
	}
	if got, rest, err := CutHistory(append(b, 1, 2)); err != nil || !reflect.DeepEqual(got, want) || len(rest) != 2 {
		t.Errorf("%+v, %v, %v", got, rest, err)
	}
	invalid := [][]byte{
		AppendHistory(nil, History{}), AppendHistory(nil, History{Terms: []TermStart{sampleTerms[1], sampleTerms[0]}}),
	}
	for n := 1; n < len(b); n++ {
		invalid = append(invalid, b[:n])
	}
	for _, b := range invalid {
		if _, _, err := CutHistory(b); !errors.Is(err, ErrFrame) {
			t.Errorf("%x: %v", b, err)
		}
	}
}

func TestSnapshotWithTerms(t *testing.T) {
	h := sampleHead()
	without := encodeSnapshot(t, h, fixture.Snapshot{State: []byte("x")})
	h.Terms = sampleTerms
	b := encodeSnapshot(t, h, fixture.Snapshot{State: []byte("x")})
	if without[len(SnapshotMagic)] != 1 || b[len(SnapshotMagic)] != 2 {
		t.Error("only a snapshot with terms may have version 2")
	}
	if f, err := ReadSnapshot(bytes.NewReader(b)); err != nil || !reflect.DeepEqual(f.Head.Terms, sampleTerms) {
		t.Errorf("%+v, %v", f, err)
	}
	if _, err := ReadSnapshot(bytes.NewReader(b[:len(b)-4])); !errors.Is(err, ErrSnapshot) {
		t.Errorf("a truncated list: %v", err)
	}
}

func TestEntryMarks(t *testing.T) {
	first := TermIDEntry(0x0102)
	if got := hex.EncodeToString(first); got != "00000000"+"0003"+"0201000000000000"+"00" {
		t.Errorf("the bytes are %s", got)
	}
	commands := AppendCommand(AppendCommandCount(AppendCompareMark(AppendWrittenMark(nil)), 1), []byte("c"), false)
	both := segment.AppendData(nil, nil, commands)
	if err := errors.Join(checkItems(first), checkItems(both)); err != nil {
		t.Error(err)
	}
	if TermID(first) != 0x0102 || IsCompared(first) || IsWritten(first) || TermID(both) != 0 || !IsCompared(both) ||
		!IsWritten(both) {
		t.Error("the marks are misread")
	}
	if checkItems(first[:len(first)-3]) == nil {
		t.Error("a truncated ID is accepted")
	}
}

func TestStateHashFrame(t *testing.T) {
	want := StateHash{From: 1, To: 2, Entry: wal.Mark{Term: 3, Index: 4}, Reply: true, Digest: segment.Digest{5}}
	b := AppendStateHash(nil, &want)
	if got, err := ParseStateHash(b); err != nil || *got != want || !bytes.HasPrefix(b, []byte{6, 1, 2, 3, 4, 1, 5}) {
		t.Errorf("%x: %+v, %v", b, got, err)
	}
	for n := 1; n < len(b); n++ {
		if _, err := ParseStateHash(b[:n]); !errors.Is(err, ErrFrame) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
}
