package compat

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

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

func (c *cluster) expectNoHistory(current string) {
	if r := c.try(current, "apply", "-f", c.historyManifest()); r.status == 0 ||
		!strings.Contains(r.stderr, "cluster version") {
		c.t.Errorf("setting history beside released nodes ends with %+v", r)
	}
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
