package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"time"

	"weida/broker/api/adminclient"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/usage"
)

// levels is a node's resource use at one moment.
type levels struct {
	RSS        int64         `json:"rss"`  // bytes
	Live       int64         `json:"live"` // bytes of the heap that the last collection found in use
	Goroutines int64         `json:"goroutines"`
	Files      int64         `json:"files"` // descriptors
	Conns      int64         `json:"connections"`
	CPU        time.Duration `json:"cpu_ns"` // of the process since its start

	collections int64
}

// over keeps the higher value of each level, and the later CPU time.
func (l *levels) over(m levels) {
	l.RSS, l.Live = max(l.RSS, m.RSS), max(l.Live, m.Live)
	l.Goroutines, l.Files = max(l.Goroutines, m.Goroutines), max(l.Files, m.Files)
	l.Conns, l.CPU = max(l.Conns, m.Conns), max(l.CPU, m.CPU)
}

// look reads the levels from the node's metrics and from the system.
func (n *node) look(ctx context.Context) (levels, error) {
	var l levels
	ctx, cancel := context.WithTimeout(ctx, n.answer)
	defer cancel()
	m, err := testbed.Metrics(ctx, n.API)
	if err != nil {
		return l, err
	}
	l.Goroutines, l.Conns = int64(m["go_goroutines"]), int64(m["weida_connections_open"])
	l.collections = int64(m["go_gc_duration_seconds_count"])
	// The next collection is due when the heap is twice what the last one left.
	l.Live = int64(m["go_memstats_next_gc_bytes"]) / 2
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Pid()))
	if err != nil {
		return l, err
	}
	p, err := usage.Of(n.Pid())
	l.Files, l.RSS, l.CPU = int64(len(files)), p.RSS, p.CPU
	return l, err
}

// collect forces a garbage collection by sending requests that the node reads and then refuses. An idle node might
// otherwise take minutes to double its heap and collect.
func (n *node) collect(ctx context.Context) error {
	from, err := n.look(ctx)
	if err != nil {
		return err
	}
	waste := adminclient.Request{Method: http.MethodPut, Path: "/v1/queues/waste", Body: bytes.Repeat([]byte(" "), 1<<20)}
	for {
		for range 8 {
			if response, err := n.API.Do(ctx, waste); response.Status == 0 {
				return err
			}
		}
		l, err := n.look(ctx)
		if err != nil {
			return err
		}
		if l.collections >= from.collections+2 { // what was in use when the first began is gone after the second
			return nil
		}
	}
}

// healthy asks whether the node is alive and ready.
func (n *node) healthy(ctx context.Context) error {
	if !n.Alive() {
		return fmt.Errorf("the node exited by itself with status %d", n.ExitStatus())
	}
	ctx, cancel := context.WithTimeout(ctx, 2*n.answer)
	defer cancel()
	for _, path := range []string{"/livez", "/readyz"} {
		if response, err := n.API.Do(ctx, adminclient.Request{Path: path}); err != nil {
			return fmt.Errorf("%s: %w: %s", path, err, response.Body)
		}
	}
	return nil
}
