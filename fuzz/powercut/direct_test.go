//go:build full

package powercut

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"weida/fsync"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal"
)

const busyLogCount = 12

// busyLogs is a store with so many busy logs that their appends are written past the page cache.
type busyLogs struct {
	t       *testing.T
	flusher *fsync.Flusher
	store   *wal.Store
	writer  *fsync.Writer
	logs    []*wal.Log
}

func openBusyLogs(t *testing.T, d *Disk) *busyLogs {
	root, err := fsync.OS().OpenDir(d.Mount())
	must(t, err)
	boot, err := fsync.BootID(d.Mount())
	must(t, err)
	b := &busyLogs{t: t, flusher: fsync.NewFlusher(fsync.Options{Root: root})}
	b.store, err = wal.OpenStore(fsync.OS(), filepath.Join(d.Mount(), "data"),
		wal.Options{Flusher: b.flusher, Boot: segment.Boot(boot)})
	must(t, err)
	b.writer = b.flusher.NewWriter()
	for g := range busyLogCount {
		log, err := b.store.OpenLog(segment.GroupID(g + 1))
		must(t, err)
		wal.InBackground(log, b.writer, func() {})
		b.logs = append(b.logs, log)
	}
	b.flusher.Start()
	b.writer.Start()
	t.Cleanup(b.abandon)
	return b
}

// abandon closes the files. Errors are expected, because the disk may have failed.
func (b *busyLogs) abandon() {
	for _, log := range b.logs {
		_ = log.Close()
	}
	_, _ = b.store.Abandon(), b.flusher.Close()
}

// entryText is in entry i of log g, and in no other.
func entryText(g int, i segment.Index) []byte { return fmt.Appendf(nil, "<log %d entry %d>", g, i) }

func entryBody(g int, i segment.Index) []byte { return bytes.Repeat(entryText(g, i), 1+int(i*37%90)) }

func commitOf(g int, i segment.Index) segment.Commit {
	body := entryBody(g, i)
	ref := segment.BodyRef{Term: 1, Seq: uint64(i)}
	return segment.Commit{Ref: ref, Length: int64(len(body)), Digest: segment.DigestOf(body)}
}

// step appends to log g unless two of its entries wait for a flush.
func (b *busyLogs) step(g int) error {
	log := b.logs[g]
	if err := log.Advance(); err != nil || log.Last().Index >= log.Flushed().Index+2 {
		return err
	}
	i := log.Last().Index + 1
	c := commitOf(g, i)
	err := log.Append(&wal.Append{
		Bodies:  []wal.Body{{Ref: c.Ref, Payload: entryBody(g, i)}},
		Entries: []segment.Entry{{Index: i, Term: 1, Data: segment.AppendData(nil, []segment.Commit{c}, nil)}},
	})
	if !errors.Is(err, wal.ErrNotReady) {
		log.RequestFlush()
		return err
	}
	if job := log.Job(); job != nil {
		return job.Run()
	}
	return nil
}

// runUntil appends to the logs from first on until done returns true.
func (b *busyLogs) runUntil(first int, what string, done func() bool) {
	b.t.Helper()
	for limit := time.Now().Add(time.Minute); !done(); time.Sleep(100 * time.Microsecond) {
		for g := first; g < busyLogCount; g++ {
			must(b.t, b.step(g))
		}
		if b.writer.Kick(); time.Now().After(limit) {
			b.t.Fatalf("waited a minute for %s: %+v", what, b.flusher.Stats())
		}
	}
}

// overwrite runs the logs from first on until n more appends were direct overwrites.
func (b *busyLogs) overwrite(first int, n uint64) {
	b.t.Helper()
	n += b.flusher.Stats().Overwrites
	b.runUntil(first, "direct writes", func() bool { return b.flusher.Stats().Overwrites >= n })
}

// settleFirst waits until all of log 0 is flushed, and returns its next index.
func (b *busyLogs) settleFirst() segment.Index {
	b.t.Helper()
	b.runUntil(1, "a flush", func() bool {
		must(b.t, b.logs[0].Advance())
		return b.logs[0].Flushed() == b.logs[0].Last()
	})
	return b.logs[0].Last().Index + 1
}

// cut cuts the power, opens the store again and checks that it holds every flushed entry.
func (b *busyLogs) cut(d *Disk, keep Keep) *busyLogs {
	b.t.Helper()
	d.Cut(keep)
	var flushed []segment.Index
	for _, log := range b.logs {
		_ = log.Advance() // it may report the cut
		flushed = append(flushed, log.Flushed().Index)
	}
	b.abandon()
	must(b.t, d.Remount())
	b = openBusyLogs(b.t, d)
	for g, log := range b.logs {
		if log.Last().Index < flushed[g] {
			b.t.Fatalf("log %d: %d entries were flushed, %d are there", g, flushed[g], log.Last().Index)
		}
		for i := segment.Index(1); i <= log.Last().Index; i++ {
			body, err := log.OpenBody(commitOf(g, i)) // checks the digest
			must(b.t, err)
			must(b.t, body.Close())
		}
	}
	return b
}

func TestDirectWritesSurviveCuts(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	each(t, Options{}, func(t *testing.T, d *Disk) {
		b := openBusyLogs(t, d)
		for i, keep := range []Keep{Nothing, Some, Nothing, Some} {
			b.overwrite(0, uint64(200+600*i))
			s := b.flusher.Stats()
			t.Logf("%d direct overwrites, %d rounds that only flushed the device", s.Overwrites, s.DeviceRounds)
			if ext4 := filepath.Base(t.Name()) == "ext4"; ext4 != (s.DeviceRounds > 0) {
				t.Errorf("%d rounds only flushed the device", s.DeviceRounds)
			}
			b = b.cut(d, keep)
		}
	})
}

func TestHeldDirectWriteHoldsNoOther(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	each(t, Options{}, func(t *testing.T, d *Disk) {
		b := openBusyLogs(t, d)
		b.overwrite(0, 200)
		next := b.settleFirst()
		d.HoldWrites(entryText(0, next))
		defer d.Heal()
		b.overwrite(0, 200)
		if got := b.logs[0].Written().Index; got != next-1 {
			t.Errorf("entry %d counts as written while the device holds entry %d", got, next)
		}
		d.Heal()
		b.settleFirst()
		b.cut(d, Nothing)
	})
}

func TestFailedDirectWritePoisonsOneLog(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	each(t, Options{}, func(t *testing.T, d *Disk) {
		b := openBusyLogs(t, d)
		b.overwrite(0, 200)
		next := b.settleFirst()
		d.FailWrites(Fault{Pattern: entryText(0, next), Count: 1})
		var err error
		b.runUntil(1, "the failure", func() bool { err = b.step(0); return err != nil })
		if l := b.logs[0]; !errors.Is(err, fsync.ErrPoisoned) || l.Written().Index >= next || l.Flushed().Index >= next {
			t.Errorf("after entry %d failed: written %v, flushed %v, %v", next, l.Written(), l.Flushed(), err)
		}
		b.overwrite(1, 200)
		if n := b.flusher.Stats().Poisoned; n != 1 {
			t.Errorf("%d logs are poisoned", n)
		}
		b.cut(d, Some)
	})
}

// A volume that has no requests to spare gets no direct writes, and loses nothing in the change.
func TestDirectWritesEndOnAFullVolume(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	d := newDisk(t, Options{})
	b := openBusyLogs(t, d)
	b.overwrite(0, 100)
	d.Limit(Limits{Requests: 50})
	var last fsync.Stats // at the latest direct write
	b.runUntil(0, "rounds without a direct write", func() bool {
		now := b.flusher.Stats()
		if now.Overwrites != last.Overwrites {
			last = now
		}
		return now.Marks >= last.Marks+5*busyLogCount
	})
	d.Limit(Limits{})
	b.cut(d, Some)
}
