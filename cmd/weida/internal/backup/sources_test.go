//go:build full

package backup

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/cmd/weida/internal/archive"
	"weida/fuzz/testbed/virtual"
)

func TestRestoredSourceWaitsAndGoesOnAtItsPosition(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s, files := startSite(t), t.TempDir()
		start := func(lines string) {
			s.Check(os.WriteFile(filepath.Join(files, "in.txt"), []byte(lines), 0o600))
			for i := range s.Configs {
				s.Configs[i].Connectors = files
			}
			s.StartAll()
		}
		applySource := func(spec control.ConnectorSpec) {
			s.Change(control.Mutation{Verb: control.Apply, Kind: control.KindConnector, Name: "in", Connector: &spec})
			time.Sleep(10 * time.Second)
		}
		s.StopAll()
		start("a\nb\n")
		applySource(control.ConnectorSpec{
			Protocol: "file", Direction: "source", Address: "in.txt", Queue: "orders", Evidence: "stored:flushed", Loss: "none",
		})
		_, err := Take(s.Ctx, s.admin, Options{Out: s.backup, Force: true, Timeout: time.Minute})
		s.Check(err)

		s.lose()
		start("a\nb\nc\n")
		s.restore(RestoreOptions{})
		time.Sleep(10 * time.Second)
		source := s.Any().Registry().Connectors[0]
		if got := s.bodies("orders"); len(got) != 3 || !strings.Contains(fmt.Sprint(source.Status), "Restored") {
			t.Fatalf("the queue has %q, and the source is %+v", got, source)
		}
		source.Spec.Policy = maps.Clone(source.Spec.Policy)
		delete(source.Spec.Policy, "restored")
		original := source.Spec
		original.Policy = nil
		for _, o := range []adminclient.ChangeOptions{{DryRun: true}, {}} {
			_, err := s.api().Apply(s.Ctx, adminclient.NewManifest(control.KindConnector, "in", original), o)
			if err == nil || !strings.Contains(err.Error(), `set "3"`) {
				t.Fatalf("the original manifest gets %v", err)
			}
		}
		for _, x := range []struct {
			startAt string
			harms   int
		}{{"", 0}, {"end", 1}, {source.Spec.Policy["startAt"], 0}} {
			source.Spec.Policy["startAt"] = x.startAt
			m := adminclient.NewManifest(control.KindConnector, "in", source.Spec)
			if got, err := s.api().ReviewApply(s.Ctx, m, adminclient.ChangeOptions{}); err != nil || len(got) != x.harms {
				t.Errorf("startAt %q has the harms %q, %v", x.startAt, got, err)
			}
		}
		_, err = s.api().Apply(s.Ctx, adminclient.NewManifest(control.KindConnector, "in", source.Spec),
			adminclient.ChangeOptions{})
		s.Check(err)
		time.Sleep(10 * time.Second)
		if got := s.bodies("orders"); !slices.Equal(got, []string{"saved", "a", "b", "c"}) {
			t.Errorf("the queue has %q", got)
		}
	})
}

func TestSourceThatWaitedInTheBackupKeepsItsStart(t *testing.T) {
	step := &restoreStep{}
	spec := control.ConnectorSpec{Protocol: "file", Policy: map[string]string{"restored": "wait", "startAt": "13"}}
	holdSource(step, &spec)
	if spec.Policy["startAt"] != "13" || !strings.Contains(fmt.Sprint(step.notes), `startAt "13"`) {
		t.Errorf("the policy is %v, with the notes %q", spec.Policy, step.notes)
	}
}

func TestWhichRestoredSourcesWait(t *testing.T) {
	at50 := &archive.Progress{Partitions: 1, Position: 50}
	for _, x := range []struct {
		protocol, loss, queue string
		policy                map[string]string
		saved                 *archive.Progress
		waits                 bool
		startAt               string
	}{
		{protocol: "rabbitmq", loss: "none", saved: at50, waits: true, startAt: "50"},
		{protocol: "rabbitmq", loss: "duplicates", saved: at50, waits: true, startAt: "50"},
		{protocol: "rabbitmq", saved: at50, policy: map[string]string{"startAt": "70"}, waits: true, startAt: "70"},
		{protocol: "rabbitmq", saved: at50, policy: map[string]string{"startAt": "20"}, waits: true, startAt: "50"},
		{protocol: "file", saved: at50, policy: map[string]string{"startAt": "70"}, waits: true, startAt: "70"},
		{protocol: "rabbitmq", loss: "none", waits: true},
		{protocol: "rabbitmq", loss: "duplicates"},
		{protocol: "amqp", loss: "duplicates"},
		{protocol: "file", saved: at50, waits: true, startAt: "51"},
		{protocol: "file", saved: &archive.Progress{}},
		{protocol: "file", saved: &archive.Progress{}, queue: "filled", waits: true},
		{protocol: "jetstream", saved: at50, waits: true},
		{protocol: "kafka", saved: &archive.Progress{Partitions: 8}, waits: true},
		{protocol: "kafka", saved: at50, policy: map[string]string{"group": "shop"}},
	} {
		p := restorePlanner{restoreRun: &restoreRun{version: control.MaxClusterVersion}}
		p.filled = map[string]bool{"filled": true}
		spec := control.ConnectorSpec{Protocol: x.protocol, Direction: "source", Loss: x.loss, Queue: x.queue}
		spec.Policy = x.policy
		changed, err := p.fitConnector(&restoreStep{progress: x.saved}, &spec)
		waits := changed && spec.Policy["restored"] == "wait"
		if err != nil || waits != x.waits || spec.Policy["startAt"] != x.startAt {
			t.Errorf("%+v gets the policy %v, %v", x, spec.Policy, err)
		}
	}
}
