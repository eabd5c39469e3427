//go:build full

package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestRestoreOfSubscribersQueues(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		generated := []string{"amq.gen-" + strings.Repeat("A", 26), "shop/app.amq.gen-" + strings.Repeat("B", 26)}
		var bindings []control.Binding
		for _, name := range append([]string{"worker-1"}, generated...) {
			source.MakeQueue(name, control.QueueSpec{Lifetime: control.Lifetime{AutoDelete: true}})
			_, err := source.client.PublishMessage(source.Ctx, name, client.Message{Bytes: []byte("event")})
			succeed(t, err)
			bindings = append(bindings, control.Binding{Queue: name})
		}
		source.MakeQueue("amq.gen-lasting", control.QueueSpec{})
		source.MakeExchange("events", control.ExchangeFanout, bindings...)
		for run := range 2 { // the second run finds everything as it would create it
			r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
			r.Timeout = inprocess.Timeout
			steps, err := r.plan(target.Ctx, source.backUpAll())
			succeed(t, err)
			for _, s := range steps {
				noted := len(s.notes) == 1 && strings.Contains(s.notes[0], "unless a consumer comes within 24h")
				if run == 0 && noted != (s.manifest.Name == "worker-1") ||
					slices.ContainsFunc(s.notes, func(note string) bool { return strings.Contains(note, "another spec") }) {
					t.Errorf("run %d: %s has the notes %q", run, s.name(), s.notes)
				}
			}
			if len(r.skipped) != 2 || r.skipped[0].Result != "skipped" || !strings.Contains(r.skipped[0].Notes[0], "1 message") {
				t.Errorf("run %d reports %+v", run, r.skipped)
			}
			succeed(t, r.execute(target.Ctx, steps))
		}
		for _, name := range generated {
			if target.Queue(name).Metadata.UID != 0 {
				t.Errorf("%s was restored", name)
			}
		}
		bound, err := target.api.Bindings(target.Ctx, "events", adminclient.ListOptions{})
		succeed(t, err)
		want := control.Lifetime{AutoDelete: true, Expires: control.Duration(24 * time.Hour)}
		if got := target.Queue("worker-1").Spec.Lifetime; got != want || target.Live("worker-1").Ready != 1 ||
			len(bound) != 1 || target.Queue("amq.gen-lasting").Metadata.UID == 0 {
			t.Errorf("the lifetime is %+v, and the bindings are %+v", got, bound)
		}
	})
}

func TestRestoredAutoDeleteQueueTakesNoKeys(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		source.MakeQueue("worker", control.QueueSpec{Lifetime: control.Lifetime{AutoDelete: true}})
		source.MakeQueue("lasting", control.QueueSpec{})
		source.MakeExchange("spread", "x-consistent-hash",
			control.Binding{Queue: "worker", Key: "1"}, control.Binding{Queue: "lasting", Key: "1"})
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		steps, err := r.plan(target.Ctx, source.backUpAll())
		succeed(t, err)
		succeed(t, r.execute(target.Ctx, steps))
		bound, err := target.api.Bindings(target.Ctx, "spread", adminclient.ListOptions{})
		succeed(t, err)
		if len(bound) != 1 || bound[0].Queue != "lasting" || len(r.skipped) != 1 {
			t.Errorf("the bindings are %+v, and the report has %+v", bound, r.skipped)
		}
	})
}
