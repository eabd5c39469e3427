//go:build full

package backup

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// history returns a line for the range of a queue's history, for each named reader and for each message.
func (c *testCluster) history(queue string) []string {
	h, err := c.client.History(c.Ctx, queue, "")
	c.Check(err)
	lines := []string{fmt.Sprint(h.First, h.End, h.Messages)}
	for _, r := range h.Readers {
		lines = append(lines, fmt.Sprint(r.Name, r.Cursor.Offset))
	}
	r, err := c.client.Read(c.Ctx, queue, client.ReadOptions{})
	c.Check(err)
	defer r.Close()
	for {
		m, err := r.Next(c.Ctx)
		if errors.Is(err, io.EOF) {
			return lines
		}
		c.Check(err)
		body, err := m.Bytes()
		c.Check(err)
		lines = append(lines, fmt.Sprint(m.Offset, m.Time, m.Headers, crc32.ChecksumIEEE(body)))
	}
}

// startWithHistory returns a cluster whose queue demo has the numbered messages up to end.
func startWithHistory(t *testing.T, end uint64) *testCluster {
	c := startTestCluster(t, 1)
	c.MakeQueue("demo", control.QueueSpec{History: control.HistoryLimits{Age: control.Duration(time.Hour)}})
	p := c.Producer(c.client, "demo", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
	succeed(t, publishNumbered(c.Ctx, p, 0, end))
	return c
}

func (c *testCluster) cut(queue string, before uint64) error {
	_, err := c.client.CutHistory(c.Ctx, queue, wire.Cursor{Offset: before})
	return err
}

func TestRestoreKeepsOffsetsTimesAndReaders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 160), startWithHistory(t, 0)
		source.consume(40) // the backlog has gaps, and begins before the history
		cuts := map[string]uint64{"demo": 20, "stream": 1, "emptied": 3}
		for name, before := range cuts {
			if name != "demo" {
				source.MakeQueue(name, control.QueueSpec{Stream: true})
				for range 3 {
					_, err := source.client.PublishMessage(source.Ctx, name, client.Message{Priority: 3})
					succeed(t, err)
					time.Sleep(time.Second)
				}
			}
			succeed(t, source.cut(name, before))
			reader := wire.ChangeReader{Queue: name, Name: "audit", Cursor: wire.Cursor{Offset: 2}}
			succeed(t, source.client.ChangeReader(source.Ctx, reader))
		}
		target.MakeQueue("demo", control.QueueSpec{ // only the backlog needs room
			History: source.Queue("demo").Spec.History, Limits: control.QueueLimits{Messages: 140},
		})
		contents := source.backUpAll()
		for range 2 {
			time.Sleep(time.Second)
			target.restoreAll(contents)
			for name := range cuts {
				if got, want := target.history(name), source.history(name); !slices.Equal(got, want) {
					t.Fatalf("%s has the history\n%q, want\n%q", name, got, want)
				}
			}
			if got, want := target.numbers(), source.numbers(); !slices.Equal(got, want) {
				t.Fatalf("the backlog is %v, want %v", got, want)
			}
		}
	})
}

func TestRestoreNamesAReaderWhosePositionItCannotSet(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 4), startWithHistory(t, 0)
		reader := wire.ChangeReader{Queue: "demo", Name: "audit"}
		succeed(t, target.client.ChangeReader(target.Ctx, reader))
		reader.Cursor.Offset = 3
		succeed(t, source.client.ChangeReader(source.Ctx, reader))
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		steps, err := r.plan(t.Context(), source.backUpAll())
		succeed(t, err)
		succeed(t, r.execute(t.Context(), steps))
		if notes := strings.Join(steps[0].notes, "; "); !strings.Contains(notes, "the backup has it at offset 3") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestReadersWaitWhileARestoreLoadsTheirStream(t *testing.T) { testReadersWait(t, false) }

func TestReadersWaitWhileARestoreLoadsAStreamThatExists(t *testing.T) { testReadersWait(t, true) }

// testReadersWait ends the first run of a restore before it loads a message.
func testReadersWait(t *testing.T, exists bool) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		source.MakeQueue("s", control.QueueSpec{Stream: true})
		p := source.Producer(source.client, "s", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		succeed(t, publishNumbered(source.Ctx, p, 0, 5))
		at := wire.Cursor{UID: source.Queue("s").Metadata.UID, Offset: 3}
		succeed(t, source.client.ChangeReader(source.Ctx, wire.ChangeReader{Queue: "s", Name: "audit", Cursor: at}))
		contents := source.backUpAll()
		want := source.Queue("s").Spec
		if exists {
			target.MakeQueue("s", control.QueueSpec{Stream: true, History: control.HistoryLimits{Bytes: 1 << 30}})
			want = target.Queue("s").Spec
		}
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		steps, err := r.plan(t.Context(), contents)
		succeed(t, err)
		succeed(t, r.holdReaders(t.Context(), steps))
		succeed(t, r.create(t.Context(), steps))

		var readers sync.WaitGroup
		defer readers.Wait()
		for _, o := range []client.ReadOptions{{Name: "audit"}, {From: wire.Start{Kind: wire.StartCursor, Cursor: at}}} {
			readers.Go(func() {
				reader, err := target.client.Read(target.Ctx, "s", o)
				if err != nil {
					t.Errorf("%+v: %v", o, err)
					return
				}
				defer reader.Close()
				if m, err := reader.Next(target.Ctx); err != nil || m.Offset != at.Offset {
					t.Errorf("%+v gets %+v, %v", o, m, err)
				}
			})
		}
		time.Sleep(5 * time.Second)
		cluster, err := target.api.Cluster(target.Ctx)
		succeed(t, err)
		if !strings.Contains(fmt.Sprint(cluster.Notices), "its readers wait") {
			t.Errorf("the notices are %v", cluster.Notices)
		}
		target.restoreAll(contents)
		if got := target.Queue("s").Spec; !reflect.DeepEqual(got, want) {
			t.Errorf("the spec is %+v, want %+v", got, want)
		}
	})
}

func TestRestoreNamesConnectedReaders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 4), startWithHistory(t, 0)
		reader, err := target.client.Read(target.Ctx, "demo", client.ReadOptions{Follow: true})
		succeed(t, err)
		defer reader.Close()
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		steps, err := r.plan(t.Context(), source.backUpAll())
		succeed(t, err)
		if notes := strings.Join(steps[0].notes, "; "); !strings.Contains(notes, "it has 1 reader connected") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestRestoreOfHistoryNeedsUnusedOffsets(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, used := startWithHistory(t, 4), startWithHistory(t, 1)
		source.accept(3)
		used.accept(1)
		for want, target := range map[string]*testCluster{"has had 1": used, "without history": startTestCluster(t, 1)} {
			contents := source.backUpAll()
			r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
			r.Timeout = inprocess.Timeout
			if _, err := r.plan(t.Context(), contents); err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("the obstacle is %v, want %q", err, want)
			}
			r.SkipHistory = true
			succeed(t, r.choose(contents))
			if target.restoreAll(contents); !slices.Equal(target.numbers(), []uint64{3}) {
				t.Errorf("without its history, the queue has %v", target.numbers())
			}
		}
	})
}

// A cut overtakes the backup, and the restore is interrupted several times.
func TestBackupOfAHistoryThatIsCut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startWithHistory(t, 1000), startWithHistory(t, 0)
		_, err := source.client.Purge(source.Ctx, "demo")
		succeed(t, err)
		file, line := source.backUp(func() error { return source.cut("demo", 300) })
		if _, err := archive.Verify(file); err != nil || line.Messages != 700 || len(line.Notes) != 1 {
			t.Fatalf("the backup reports %+v: %v", line, err)
		}
		report := Report{Resources: []Line{line}}
		if err := report.Incomplete(); line.Cut != 300 || exit.Status(err) != exit.Refused {
			t.Errorf("a script sees %+v and %v", line, err)
		}
		restoreWithInterruptions(t, target, file)
		if !slices.Equal(target.history("demo"), source.history("demo")) {
			t.Error("the histories differ")
		}
	})
}

func TestProgressCountsEachBodyOnce(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const end = 10
		c := startWithHistory(t, end)
		countsFrom := func(first uint64, skipHistory bool) {
			t.Helper()
			var want int64
			for n := first; n < end; n++ {
				want += int64(len(numberedBody(n)))
			}
			time.Sleep(2 * time.Second) // for a new sample of the counts
			if got := liveBytes([]*adminclient.Resource{c.queue()}, skipHistory); got != want {
				t.Errorf("the estimate is %d bytes, want %d", got, want)
			}
		}
		c.accept(4)
		countsFrom(0, false)
		countsFrom(4, true)
		succeed(t, c.cut("demo", end))
		countsFrom(4, false)
	})
}
