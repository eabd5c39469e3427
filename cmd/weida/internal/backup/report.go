package backup

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/exit"
)

// Selection is the queues that a backup or a restore is limited to.
type Selection struct{ Only, Skip []string }

// takes reports whether a resource is selected. One that belongs to no queue is, unless only some queues are.
func (s *Selection) takes(r archive.Resource) bool {
	switch control.Kind(r.Kind) {
	case control.KindQueue:
		return s.takesQueue(r.Name)
	case control.KindConnector:
		return s.takesQueue(connectorQueue(r.Spec))
	default:
		return len(s.Only) == 0
	}
}

func (s *Selection) takesQueue(name string) bool {
	return (len(s.Only) == 0 || slices.Contains(s.Only, name)) && !slices.Contains(s.Skip, name)
}

func (s *Selection) takesAll() bool { return len(s.Only)+len(s.Skip) == 0 }

// connectorQueue returns the queue that a connector's spec names, or "".
func connectorQueue(spec json.RawMessage) string { return specOf[control.ConnectorSpec](spec).Queue }

// check refuses a selection that names a queue that does not exist.
func (s *Selection) check(names []string, where string) error {
	for _, name := range slices.Concat(s.Only, s.Skip) {
		if !slices.Contains(names, name) {
			return fmt.Errorf("%s has no queue %q; correct --queue or --skip-queue", where, name)
		}
	}
	return nil
}

// Report is the output of a backup or a restore.
type Report struct {
	File      string    `json:"file"`
	ID        string    `json:"id"`
	Created   time.Time `json:"created"`
	DryRun    bool      `json:"dryRun,omitempty"`
	Messages  uint64    `json:"messages"`
	Resources []Line    `json:"resources"`
	Summary   string    `json:"-"` // what was done, in a few words
	// Restoring says that the cluster replaces a lost one, and still refuses applications.
	Restoring bool   `json:"restoring,omitempty"`
	Next      string `json:"-"` // whether such a cluster serves them, in a few words
}

// Line is what happened to one resource.
type Line struct {
	Kind     control.Kind `json:"kind"`
	Name     string       `json:"name"`
	Result   string       `json:"result"`
	Messages uint64       `json:"messages,omitempty"`
	Bindings uint64       `json:"bindings,omitempty"`
	// Cut and Lost count the messages of a history that a backup lacks for those reasons.
	Cut  uint64 `json:"cut,omitempty"`
	Lost uint64 `json:"lost,omitempty"`
	// Incomplete says that Cut is more than a tenth of the history. A busy queue at its limit always cuts a little.
	Incomplete bool     `json:"incomplete,omitempty"`
	Notes      []string `json:"notes,omitempty"`
}

func newBackupReport(file string, h archive.Header) *Report {
	return &Report{File: file, ID: h.ID, Created: h.Created, Resources: []Line{}}
}

func (r *Report) add(line Line) {
	r.Resources = append(r.Resources, line)
	r.Messages += line.Messages
}

// Incomplete returns an error that names the histories of which cuts have taken much before they were copied, or nil.
func (r *Report) Incomplete() error {
	var lacks []string
	for _, line := range r.Resources {
		if line.Incomplete {
			lacks = append(lacks, wording.Amount(line.Cut, "message")+" of "+wording.Resource(line.Kind, line.Name))
		}
	}
	if lacks == nil {
		return nil
	}
	return exit.Errorf(exit.Refused, "the backup was written, but lacks %s, which were cut before they were copied; "+
		"raise spec.history, or back up when there is less load", strings.Join(lacks, " and "))
}
