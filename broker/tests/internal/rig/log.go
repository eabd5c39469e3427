package rig

import (
	"log/slog"
	"slices"
	"strings"
	"sync"

	"weida/broker"
)

// LogCapture keeps the lines of a node's log.
type LogCapture struct {
	mu    sync.Mutex
	lines []string // guarded by mu
}

// Attach is the option that makes a node log here.
func (j *LogCapture) Attach(c *broker.Config) { c.Log = slog.New(slog.NewTextHandler(j, nil)) }

func (j *LogCapture) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, string(b))
	return len(b), nil
}

func (j *LogCapture) String() string { return strings.Join(j.With(), "") }

// With returns the lines that have all of some texts.
func (j *LogCapture) With(texts ...string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(j.lines), func(line string) bool {
		return slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(line, s) })
	})
}

// Warnings returns the warnings and errors, except the one that a node gives if the temporary directory is in memory.
func (j *LogCapture) Warnings() []string {
	return slices.DeleteFunc(append(j.With("level=WARN"), j.With("level=ERROR")...), func(line string) bool {
		return strings.Contains(line, `msg="allowVolatileData is set,`)
	})
}
