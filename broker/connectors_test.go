package broker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/wire"
)

// unsure reports whether a change must be repeated. On a slow machine the nodes find each other late and answers time
// out, so a change may be applied twice.
func (r *clusterRig) unsure(err error, verb control.Verb) bool {
	var no *wire.Error
	return r.ctx.Err() == nil && errors.As(err, &no) && (no.Code == wire.NotCommitted ||
		no.Code == wire.MutationIndeterminate && (verb == control.Apply || verb == control.Delete))
}

// mutate asks for a change until it is answered.
func (r *clusterRig) mutate(m control.Mutation) (control.Result, error) {
	res, err := r.any().Mutate(r.ctx, m)
	for r.unsure(err, m.Verb) {
		res, err = r.any().Mutate(r.ctx, m)
	}
	return res, err
}

// change makes a change of the registry and fails if it is refused.
func (r *clusterRig) change(m control.Mutation) control.Result {
	r.t.Helper()
	res, err := r.mutate(m)
	if err == nil && res.Err != nil {
		err = res.Err
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return res
}

func (r *clusterRig) connect(name string, spec control.ConnectorSpec) {
	r.t.Helper()
	r.change(control.Mutation{Verb: control.Apply, Kind: control.KindConnector, Name: name, Connector: &spec})
}

// becomes waits until a connector has a phase.
func (r *clusterRig) becomes(name string, phase control.Phase) {
	r.t.Helper()
	var last control.Connector
	for r.ctx.Err() == nil {
		for _, k := range r.any().Registry().Connectors {
			if k.Metadata.Name != name {
				continue
			}
			if last = k; k.Status.Phase == phase {
				return
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	r.t.Fatalf("connector %s does not become %s: %+v", name, phase, last.Status)
}

// first returns the lines of a text without repetitions, because a sink may write a message twice.
func first(text string) string {
	seen := make(map[string]bool)
	var b strings.Builder
	for line := range strings.Lines(text) {
		if !seen[line] {
			seen[line] = true
			b.WriteString(line)
		}
	}
	return b.String()
}

// A file goes line by line into a replicated queue and out of it into another file, by connectors that the registry
// places; they go on when the nodes are stopped and started one after the other.
func TestFileConnectors(t *testing.T) {
	t.Parallel()
	files := t.TempDir()
	r := newClusterWith(t, 3, func(c *broker.Config) { c.Connectors = files })
	in, out := filepath.Join(files, "in"), filepath.Join(files, "out")
	var want strings.Builder
	write := func(n int) {
		t.Helper()
		f, err := os.OpenFile(in, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		for range n {
			line := fmt.Sprintf("line %d\n", strings.Count(want.String(), "\n"))
			want.WriteString(line)
			if _, err := f.WriteString(line); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	write(200)
	r.make("q", control.QueueSpec{Replicas: 3})
	r.connect("in", control.ConnectorSpec{
		Protocol: "file", Direction: "source", Address: "in", Queue: "q", Evidence: "replicated:2:flushed", Loss: "none",
		Policy: map[string]string{"follow": "true"},
	})
	r.connect("out", control.ConnectorSpec{
		Protocol: "file", Direction: "sink", Address: "out", Queue: "q", Evidence: "flushed", Loss: "duplicates",
		Policy: map[string]string{"node": "n2"},
	})
	r.becomes("in", control.Ready)
	r.becomes("out", control.Ready)
	same := func() {
		t.Helper()
		for r.ctx.Err() == nil {
			if b, err := os.ReadFile(out); err == nil && first(string(b)) == want.String() {
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
		b, err := os.ReadFile(out)
		t.Fatalf("%d lines of %d came out: %v", strings.Count(string(b), "\n"), strings.Count(want.String(), "\n"), err)
	}
	same()
	for i := range r.nodes {
		r.stop(i)
		write(50)
		r.start(i)
		same()
	}
	r.change(control.Mutation{Verb: control.Delete, Kind: control.KindConnector, Name: "in"})
	for r.ctx.Err() == nil && len(r.any().Registry().Connectors) == 2 {
		time.Sleep(10 * time.Millisecond)
	}
	if n := len(r.any().Registry().Connectors); n != 1 {
		t.Errorf("%d connectors are left", n)
	}
}

// labelledTasks returns the stacks of the cluster manager's tasks that were started under the test's pprof label.
func labelledTasks(t *testing.T) (stacks []string) {
	t.Helper()
	var profile strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
		t.Fatal(err)
	}
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if strings.Contains(stack, fmt.Sprintf("%q", t.Name())) && strings.Contains(stack, "(*tasks).run") {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

// The reconciler takes its first step inside Open, and may start jobs and connectors. If Open then fails, it stops
// them.
func TestFailedOpenStopsItsTasks(t *testing.T) {
	t.Parallel()
	files := t.TempDir()
	r := newClusterWith(t, 3, func(c *broker.Config) { c.Connectors = files })
	r.make("q", control.QueueSpec{Replicas: 3})
	r.connect("out", control.ConnectorSpec{
		Protocol: "file", Direction: "sink", Address: "out", Queue: "q", Evidence: "flushed", Loss: "duplicates",
		Policy: map[string]string{"node": "n1"},
	})
	r.becomes("out", control.Ready)
	r.stop(0)

	// A connector starts only once the node listens. A node that must ask for its replica id listens early.
	c := r.configs[0]
	if err := os.WriteFile(filepath.Join(c.Dir, "joined"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Admin, c.Wait = "not an address", r.ctx // the admin API is the last part that can fail
	pprof.Do(r.ctx, pprof.Labels("test", t.Name()), func(context.Context) {
		if _, err := broker.Open(c); err == nil || !strings.Contains(err.Error(), "admin address") {
			t.Fatalf("Open returned %v, want an error about the admin address", err)
		}
		if stacks := labelledTasks(t); len(stacks) > 0 {
			t.Fatalf("tasks outlive a failed Open:\n%s", strings.Join(stacks, "\n\n"))
		}
		r.start(0) // the directory and the port are free again
	})
	for len(labelledTasks(t)) == 0 {
		if r.ctx.Err() != nil {
			t.Fatal("labelledTasks does not find the tasks of a running node")
		}
		time.Sleep(time.Millisecond)
	}
}

// A connector that nothing could make run is refused when it is applied, with the field and what to state.
func TestConnectorsThatCannotRunAreRefused(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 1)
	for _, row := range []struct {
		change func(*control.ConnectorSpec)
		field  string
	}{
		{func(s *control.ConnectorSpec) { s.Evidence = "none" }, "spec.evidence"},
		{func(s *control.ConnectorSpec) { s.Loss = "none" }, "spec.loss"},
		{func(s *control.ConnectorSpec) { s.Loss = "duplicates,surprises" }, "spec.loss"},
		{func(s *control.ConnectorSpec) { s.Protocol = "pigeon" }, "spec.protocol"},
		{func(s *control.ConnectorSpec) { s.Policy = map[string]string{"speed": "9"} }, "spec.policy"},
		{func(s *control.ConnectorSpec) { s.Direction, s.Evidence, s.Loss = "source", "accepted", "none" }, "spec.evidence"},
		{func(s *control.ConnectorSpec) { s.Policy = map[string]string{"node": "n9"} }, ""}, // it may come
	} {
		spec := control.ConnectorSpec{
			Protocol: "file", Direction: "sink", Address: "out", Queue: "q", Evidence: "flushed", Loss: "duplicates",
		}
		row.change(&spec)
		res, err := r.mutate(control.Mutation{
			Verb: control.Apply, Kind: control.KindConnector, Name: "c", Connector: &spec,
		})
		switch {
		case err != nil:
			t.Fatal(err)
		case row.field == "" && res.Err != nil, row.field != "" && res.Err == nil:
			t.Errorf("%+v: %v", spec, res.Err)
		case row.field != "" && (res.Err.Field != row.field || res.Err.Reason != control.Invalid):
			t.Errorf("%+v: %+v", spec, res.Err)
		}
	}
}
