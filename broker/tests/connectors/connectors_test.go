//go:build full

package connectors_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// labelledTasks returns the stacks of the cluster manager's tasks that were started under the test's pprof label.
func labelledTasks(t *testing.T) (stacks []string) {
	t.Helper()
	var profile strings.Builder
	rig.Must(t, pprof.Lookup("goroutine").WriteTo(&profile, 1))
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
	virtual.Test(t, func(t *testing.T) {
		files := t.TempDir()
		r := rig.NewCluster(t, 3, func(c *broker.Config) { c.Connectors = files })
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.Connect("out", control.ConnectorSpec{
			Protocol: "file", Direction: "sink", Address: "out", Queue: "q", Evidence: "flushed", Loss: "duplicates",
			Policy: map[string]string{"node": "n1"},
		})
		r.Becomes("out", control.Ready)
		r.Stop(0)

		// A connector starts only once the node listens. A node that must ask for its replica id listens early.
		c := r.Configs[0]
		r.Check(os.WriteFile(filepath.Join(c.Dir, "joined"), []byte("damaged"), 0o600))
		c.Admin, c.Wait = "not an address", r.Ctx // the admin API is the last part that can fail
		pprof.Do(r.Ctx, pprof.Labels("test", t.Name()), func(context.Context) {
			if _, err := broker.Open(c); err == nil || !strings.Contains(err.Error(), "admin address") {
				t.Fatalf("Open returned %v, want an error about the admin address", err)
			}
			if stacks := labelledTasks(t); len(stacks) > 0 {
				t.Fatalf("tasks outlive a failed Open:\n%s", strings.Join(stacks, "\n\n"))
			}
			r.Start(0) // the directory and the port are free again
		})
		r.Until("labelledTasks finds the tasks of a running node", func() bool { return len(labelledTasks(t)) > 0 })
	})
}

// A connector that nothing could make run is refused when it is applied, with the field and what to state.
func TestConnectorsThatCannotRunAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1)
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
			res, err := r.Mutate(control.Mutation{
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
	})
}

// The queue has refused line 3, and has stored the shorter lines after it. Only the producer id records that.
func TestSourceKeepsItsProducerID(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		files := t.TempDir()
		r := rig.NewCluster(t, 1, func(c *broker.Config) { c.Connectors = files })
		lines := []string{"1", "2", strings.Repeat("3", 1000), "4", "5"}
		r.Check(os.WriteFile(filepath.Join(files, "in"), []byte(strings.Join(lines, "\n")+"\n"), 0o600))
		r.MakeQueue("q", control.QueueSpec{Limits: control.QueueLimits{Bytes: 5 * control.MessageOverhead}})
		r.Connect("in", control.ConnectorSpec{
			Protocol: "file", Direction: "source", Address: "in", Queue: "q", Evidence: "stored:flushed", Loss: "none",
		})
		r.Until("the queue has refused a line", func() bool {
			k := r.Any().Registry().Connectors[0]
			return k.Status.Phase == control.Degraded || len(k.Status.Conditions) > 0 && r.Live("q").Ready >= 2
		})
		view, uid := rig.ViewOf(r.Nodes[0]), r.Queue("q").Metadata.UID
		id := fmt.Append(nil, "connector-", r.Any().Registry().Connectors[0].Metadata.UID)
		if _, err := view.End(r.Ctx, uid, status.EndRequest{
			Kind: status.Producers, ID: id,
		}); nodecall.CodeOf(err) != wire.Unsafe {
			t.Errorf("the deletion of the id: %v", err)
		}
		if ids, err := view.End(r.Ctx, uid, status.EndRequest{Kind: status.Producers}); err != nil || len(ids) > 0 {
			t.Errorf("the deletion of idle ids has ended %q: %v", ids, err)
		}
		r.MakeQueue("q", control.QueueSpec{})
		r.Until("the queue has every line", func() bool { return r.Live("q").Ready == uint64(len(lines)) })
	})
}
