package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/terminal"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// testCluster is a cluster with the queue demo, and a client of each port.
type testCluster struct {
	*inprocess.Cluster
	api    *adminclient.Client
	client *client.Client
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startTestCluster(t *testing.T, nodes int, options ...inprocess.Option) *testCluster {
	t.Helper()
	options = append(options, inprocess.AdminPort, inprocess.AdminRole)
	c := &testCluster{Cluster: inprocess.Start(t, nodes, options...)}
	c.MakeQueue("demo", control.QueueSpec{Replicas: nodes})
	var addresses []string
	for _, n := range c.Nodes {
		addresses = append(addresses, "http://"+n.AdminAddr().String())
	}
	c.api, c.client = adminclient.New(addresses...), c.Client()
	return c
}

// queue returns demo once it has a leader.
func (c *testCluster) queue() (it *adminclient.Resource) {
	c.Check(adminclient.Poll(c.T.Context(), func() (_ bool, err error) {
		it, err = c.api.Get(c.T.Context(), control.KindQueue, "demo")
		return err == nil && it.Live != nil, err
	}))
	return it
}

// numberedBody returns the body of message n. Most are small, and some are medium or large.
func numberedBody(n uint64) []byte {
	size := 8 + n%700
	switch n % 200 {
	case 50:
		size = 300 << 10
	case 150:
		size = 3<<20 + n
	}
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), int(size+7)/8)[:size]
}

// publishNumbered stores the numbered messages from first up to end.
func publishNumbered(ctx context.Context, p *client.Producer, first, end uint64) error {
	l := &queueLoader{producer: p}
	for n := first; n < end; n++ {
		b := numberedBody(n)
		if err := p.Send(ctx, client.Message{Body: bytes.NewReader(b), Length: int64(len(b))}, l.done); err != nil {
			return err
		}
	}
	return l.flush(ctx)
}

// numbers returns the numbers of demo's messages, and checks their bodies.
func (c *testCluster) numbers() (list []uint64) {
	for d, err := range c.client.Peek(c.T.Context(), "demo", client.PeekOptions{}) {
		c.Check(err)
		b, err := io.ReadAll(d.Body())
		c.Check(err)
		n := binary.BigEndian.Uint64(b)
		if !bytes.Equal(b, numberedBody(n)) {
			c.T.Fatalf("the body of message %d differs", n)
		}
		list = append(list, n)
	}
	return list
}

// consume takes limit messages. It accepts those with an even offset, and holds the others until the test ends.
func (c *testCluster) consume(limit uint64) {
	ctx := c.T.Context()
	k, err := c.client.Consumer(ctx, "demo", client.ConsumerOptions{Limit: limit})
	c.Check(err)
	c.T.Cleanup(k.Close)
	for d, err := range k.Deliveries(ctx) {
		c.Check(err)
		if d.Offset%2 == 0 {
			c.Check(d.Accept(ctx))
		}
	}
	_, err = k.Flush(ctx)
	c.Check(err)
}

// hookedFile calls a hook before each write and read. An error from it fails the call.
type hookedFile struct {
	*os.File
	hook func() error
}

func (f *hookedFile) Write(p []byte) (int, error) {
	if err := f.hook(); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

func (f *hookedFile) ReadAt(p []byte, pos int64) (int, error) {
	if err := f.hook(); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, pos)
}

// backUp copies demo to a file, and calls meanwhile when the first MiB has been copied.
func (c *testCluster) backUp(meanwhile func() error) (*hookedFile, Line) {
	f, err := os.Create(filepath.Join(c.T.TempDir(), "backup"))
	c.Check(err)
	c.T.Cleanup(func() { c.Check(f.Close()) })
	file := &hookedFile{File: f, hook: sync.OnceValue(meanwhile)}
	b := &backupRun{api: c.api, client: c.client, bar: &terminal.Bar{}, Options: Options{Timeout: inprocess.Timeout}}
	b.writer, err = archive.NewWriter(file, archive.Header{ID: "test"})
	c.Check(err)
	line, err := b.queue(c.T.Context(), c.queue(), false)
	c.Check(errors.Join(err, b.writer.Close()))
	return file, line
}

// TestBackupOfAVanishingQueue purges the queue during one backup, and replaces it during another.
func TestBackupOfAVanishingQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), startTestCluster(t, 1)
		for _, test := range []struct {
			meanwhile func() error
			result    string
			queues    int
		}{
			{func() error { _, err := c.client.Purge(ctx, "demo"); return err }, "saved", 1},
			{c.recreate, "deleted", 0},
		} {
			p, err := c.client.Producer(ctx, "demo", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
			succeed(t, err)
			succeed(t, errors.Join(publishNumbered(ctx, p, 0, 400), p.Close(ctx)))
			file, line := c.backUp(test.meanwhile)
			contents, err := archive.Verify(file.File)
			succeed(t, err)
			if line.Result != test.result || len(contents.Queues) != test.queues ||
				test.queues > 0 && contents.Queues[0].Messages > 0 {
				t.Errorf("got %+v and %d queues; want %s and %d empty ones", line, len(contents.Queues), test.result, test.queues)
			}
		}
	})
}

// A draining queue still has messages, whatever a node says whose replica has closed.
func TestBackupAsksTheRegistryAboutADeletion(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), startTestCluster(t, 1)
		uid := c.queue().Metadata.UID
		_, err := c.client.Publish(ctx, "demo", []byte("kept"))
		succeed(t, err)
		_, err = c.api.Delete(adminclient.WithConsent(ctx), control.KindQueue, "demo",
			adminclient.DeleteOptions{Drain: new(time.Hour)})
		succeed(t, err)
		q := &queueCopy{backupRun: &backupRun{api: c.api}, uid: uid, retry: retrier{timeout: inprocess.Timeout}}
		replies := []error{
			&wire.Error{Code: wire.QueueDeleted}, &wire.Error{Code: wire.UnknownQueue}, &wire.Error{Code: wire.Uncommitted},
			nil,
		}
		succeed(t, q.read(ctx, func() (err error) {
			err, replies = replies[0], replies[1:]
			return err
		}))
		if len(replies) > 0 {
			t.Errorf("the request was not repeated for %v", replies)
		}
	})
}

// recreate deletes demo and creates it again.
func (c *testCluster) recreate() error {
	ctx := c.T.Context()
	demo := adminclient.NewManifest(control.KindQueue, "demo", struct{}{})
	atOnce := adminclient.DeleteOptions{Drain: new(time.Duration)}
	if _, err := c.api.Delete(adminclient.WithConsent(ctx), control.KindQueue, "demo", atOnce); err != nil {
		return err
	}
	return adminclient.Poll(ctx, func() (bool, error) {
		_, err := c.api.Create(ctx, demo, adminclient.ChangeOptions{})
		return err == nil, nil
	})
}

// TestBackupUnderLoad takes a backup while a producer publishes, consumers settle and hold messages, and the leader
// stops. It then restores it into one node, with interruptions.
func TestBackupUnderLoad(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const confirmed, consumed = 2000, 120
		ctx, source := t.Context(), startTestCluster(t, 3)
		p, err := source.client.Producer(ctx, "demo", client.ProducerOptions{
			ID: "load", Want: wire.Stored(wire.Flushed), Patience: inprocess.Timeout,
		})
		succeed(t, err)
		succeed(t, publishNumbered(ctx, p, 0, confirmed))
		source.consume(consumed / 2)

		loading, stopLoad := context.WithCancel(ctx)
		var load sync.WaitGroup
		load.Go(func() {
			for n := uint64(confirmed); loading.Err() == nil; n++ {
				if err := publishNumbered(ctx, p, n, n+1); err != nil {
					t.Error(err)
					return
				}
				time.Sleep(5 * time.Millisecond)
			}
		})
		defer load.Wait()
		defer stopLoad()

		before := source.queue()
		file, _ := source.backUp(func() error {
			source.consume(consumed / 2)
			leader := source.queue().Leader
			i := slices.IndexFunc(source.Configs, func(c broker.Config) bool { return c.Name == leader })
			load.Go(func() { source.Stop(i) }) // the node's stop may wait for the export that this hook blocks
			return nil
		})
		stopLoad()
		load.Wait()
		succeed(t, p.Close(ctx))

		target := startTestCluster(t, 1)
		restoreWithInterruptions(t, target, file)
		got, left := target.numbers(), source.numbers()
		if want := confirmed - consumed/2; len(got) < want || len(got) > len(left) || !slices.Equal(got, left[:len(got)]) {
			t.Fatalf("restored %d messages; want at least the first %d of the source's %d, in order", len(got), want, len(left))
		}
		if after := source.queue(); after.Live.Term == before.Live.Term {
			t.Errorf("the leader did not change: the term is still %d", after.Live.Term)
		}
	})
}

// restoreWithInterruptions lets the file fail at a later read in each run, until a run is complete.
func restoreWithInterruptions(t *testing.T, target *testCluster, file *hookedFile) {
	file.hook = func() error { return nil }
	contents, err := archive.Verify(file)
	succeed(t, err)
	r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
	r.Timeout = inprocess.Timeout
	partial := 0
	for reads := 20; ; reads += 45 {
		var mu sync.Mutex
		left := reads
		file.hook = func() error {
			mu.Lock()
			defer mu.Unlock()
			if left--; left < 0 {
				return io.ErrClosedPipe
			}
			return nil
		}
		steps, err := r.plan(t.Context(), contents)
		succeed(t, err)
		if steps[0].stored > 0 {
			partial++
		}
		if err = r.execute(t.Context(), steps); err == nil {
			break
		}
		if left >= 0 {
			t.Fatal(err)
		}
	}
	if partial < 2 {
		t.Errorf("only %d runs continued an earlier one", partial)
	}
}

// TestRestoreRefusesAGap covers a run in which the queue refused one message and stored the next.
func TestRestoreRefusesAGap(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ctx, target := t.Context(), startTestCluster(t, 1)
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		p, err := r.client.Producer(ctx, "demo", client.ProducerOptions{ID: r.producer, Want: wire.Stored(wire.Flushed)})
		succeed(t, err)
		for _, m := range []client.Message{{}, {Want: wire.Replicated(3, wire.Flushed)}, {}} {
			_, err := p.Publish(ctx, m)
			succeed(t, err)
		}
		succeed(t, p.Close(ctx))
		queue := &archive.Queue{Resource: archive.Resource{Name: "demo"}, Messages: 3}
		inv, err := r.progress(ctx, &restoreStep{existing: target.queue(), queue: queue})
		if err == nil || inv.Missing != 2 {
			t.Errorf("message %d is missing, and the error is %v; want message 2 and a refusal", inv.Missing, err)
		}
	})
}

// A redrive between the two lists of a backup fails it. One from before the backup does not count.
func TestRedriveFailsABackup(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), startTestCluster(t, 3)
		c.MakeQueue("other", control.QueueSpec{Replicas: 3})
		b := &backupRun{api: c.api, Options: Options{Timeout: time.Minute}}
		checkAfter := func(redriven int) error {
			before, err := c.api.List(ctx, control.KindQueue)
			succeed(t, err)
			for range redriven {
				_, err := c.client.Publish(ctx, "demo", nil)
				succeed(t, err)
			}
			_, err = c.api.Redrive(ctx, "demo", adminclient.RedriveOptions{To: "other"})
			succeed(t, err)
			return b.checkRedrives(ctx, before)
		}
		if err := checkAfter(2); err == nil || !strings.Contains(err.Error(), "took 2 messages from queue/demo") {
			t.Errorf("after a redrive: %v", err)
		}
		succeed(t, checkAfter(0))
	})
}

// A restored message may have been handled since its backup. A new one has not.
func TestRestoredMessagesAreRedelivered(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ctx, source, target := t.Context(), startTestCluster(t, 1), startTestCluster(t, 1)
		_, err := source.client.Publish(ctx, "demo", []byte("restored"))
		succeed(t, err)
		file, _ := source.backUp(func() error { return nil })
		contents, err := archive.Verify(file)
		succeed(t, err)
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		steps, err := r.plan(ctx, contents)
		succeed(t, err)
		succeed(t, r.execute(ctx, steps))
		_, err = target.client.Publish(ctx, "demo", []byte("new"))
		succeed(t, err)

		k, err := target.client.Consumer(ctx, "demo", client.ConsumerOptions{Limit: 2})
		succeed(t, err)
		defer k.Close()
		var marks []bool
		for d, err := range k.Deliveries(ctx) {
			succeed(t, err)
			marks = append(marks, d.Redelivered())
		}
		if !slices.Equal(marks, []bool{true, false}) {
			t.Errorf("Redelivered is %v", marks)
		}
	})
}
