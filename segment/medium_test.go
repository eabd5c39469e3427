package segment

import (
	"bytes"
	"errors"
	"testing"
)

// Only a medium body, its batch header and its footer have version 2, so a log without one stays readable at version 1.
func TestMediumVersions(t *testing.T) {
	for n, want := range map[int]byte{InlineMax: Version, InlineMax + 1: VersionMedium, MediumMax: VersionMedium} {
		l := newLab(t)
		w := l.batch(100, n)
		after := l.batch(100)
		l.footer()
		p := l.cur()
		for what, c := range map[string]struct {
			pos  int64
			want byte
		}{
			"batch": {w.pos, want}, "small body": {p.rows[0].Pos, Version}, "body": {p.rows[1].Pos, want},
			"entry": {p.rows[2].Pos, Version}, "next batch": {after.pos, Version}, "footer": {p.pos, want},
		} {
			if got := p.data[c.pos+offVersion]; got != c.want {
				t.Errorf("%d bytes: the %s has version %d, want %d", n, what, got, c.want)
			}
		}
		l.want(Valid, l.place(), 2)
		_, rows, err := ParseFooter(p.data[p.pos:], p.file, p.pos)
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			if _, _, err := ReadRecord(bytes.NewReader(p.data), p.file, row, nil); err != nil {
				t.Errorf("%d bytes: %v", n, err)
			}
		}
	}
}

// Recovery reads the largest batches, cuts off one that a kill left unfinished, and reports damage in one.
func TestMediumRecovery(t *testing.T) {
	full := func() (*lab, *written) {
		l := newLab(t)
		l.batch(100)
		l.batch(InlineMax + 1)
		l.batch(MediumMax)
		return l, l.batch(InlineMax, InlineMax, InlineMax, MediumMax)
	}
	l, last := full()
	l.want(Valid, l.place(), 4)
	for _, kept := range []int64{pageSize, BatchMax + pageSize, int64(len(last.bytes)) - 1} {
		l, last = full()
		l.cur().zero((last.pos + kept) / pageSize * pageSize)
		l.want(Torn, Position{1, last.pos}, 3)
	}
	l, last = full()
	flip(l.cur(), last.pos+MediumMax)
	l.want(Corrupt, Position{}, 3)
}

// A changed version byte is damage, whether it becomes the other known version or an unknown one.
func TestMediumVersionByteDamaged(t *testing.T) {
	for _, n := range []int{100, InlineMax + 1} {
		l := newLab(t)
		w := l.batch(n)
		for _, flipped := range []byte{1, 2, 3, 4, 0x80} {
			raw := bytes.Clone(w.bytes)
			raw[offVersion] ^= flipped
			_, err := ParseBatch(raw, l.cur().file, w.pos, nil)
			if _, ok := errors.AsType[*CorruptError](err); !ok {
				t.Errorf("%d bytes, version %d: %v", n, raw[offVersion], err)
			}
		}
	}
}
