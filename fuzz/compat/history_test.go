//go:build full

package compat

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/internal/readers"
)

// keptQueue is created by a release, and gets history after the upgrade.
const keptQueue = "kept"

func (c *cluster) historyManifest() string {
	file := filepath.Join(c.t.TempDir(), "history.yaml")
	const manifest = "{kind: Queue, metadata: {name: %s}, spec: {replicas: 3, history: {bytes: %d}}}"
	must(c.t, os.WriteFile(file, fmt.Appendf(nil, manifest, keptQueue, readers.HistoryBytes), 0o600))
	return file
}

// checkHistory gives keptQueue a history, and reads it under each of the leaders.
func (l *load) checkHistory(current string, leaders ...*node) {
	t := l.c.t
	l.c.run(current, "apply", "-f", l.c.historyManifest(), "--wait")
	load := readers.New(l.conn, readers.Options{
		Queue: keptQueue, Pause: 50 * time.Millisecond, Violation: func(err error) { t.Error(err) },
	})
	ctx, stop := context.WithCancel(l.ctx)
	var running sync.WaitGroup
	running.Go(func() { load.Run(ctx) })
	defer running.Wait()
	defer stop()
	for _, leader := range leaders {
		l.c.lead(leader, keptQueue)
		before, _ := load.Counts()
		eventually(t, "the readers go on", func() error {
			if messages, _ := load.Counts(); messages < before+50 {
				return fmt.Errorf("they have got %d messages", messages-before)
			}
			return nil
		})
	}
}

// addStream adds a stream with a publisher and a named reader, and returns its name. The reader skips no message, and
// gets none again whose position it has stored.
func (l *load) addStream(cli string) string {
	const name = "stream"
	l.c.apply(cli, `{"kind": "Queue", "metadata": {"name": "stream"}, "spec": {"replicas": 3, "stream": true}}`)
	q, w := newLedger(l.c.t, name), l.newWorker(name, "reader")
	l.publish(q, cliProducer, wire.Stored(wire.Flushed))
	var stored, read uint64 // the offsets after those messages
	attempt := func() error {
		r, err := l.conn.Read(l.ctx, name, client.ReadOptions{Name: "audit", Follow: true})
		if err != nil {
			return err
		}
		defer r.Close()
		for {
			m, err := r.Next(l.ctx)
			if err != nil {
				return err
			}
			if m.Offset < stored || m.Offset > read {
				l.c.t.Errorf("the reader gets offset %d; it has read up to %d and stored %d", m.Offset, read, stored)
			}
			data, err := io.ReadAll(m)
			if err != nil {
				return err
			}
			q.receive(messageID{cliProducer, m.Offset + 1}, m.Offset, data)
			read = m.Offset + 1
			if err := r.Store(l.ctx, m.Cursor); err != nil {
				return err
			}
			stored = read
			w.done.Add(1)
		}
	}
	l.consumers.Go(func() { l.repeat(w, attempt) })
	return name
}
