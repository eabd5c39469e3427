//go:build full

package backup

import (
	"encoding/json"
	"testing"
	"time"

	"weida/broker/control"
	"weida/cmd/weida/internal/archive"
	"weida/fuzz/testbed/virtual"
	"weida/internal/lists"
)

func TestRestoredQueueKeepsTheValuesOfItsPolicy(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, whole, partial := startTestCluster(t, 1), startTestCluster(t, 1), startTestCluster(t, 1)
		policy := control.DefinitionSpec{
			Type: "policy", VirtualHost: "/", Name: "p", Value: `{"pattern":"^q$","definition":{"max-length":1000}}`,
		}
		source.Change(control.Mutation{Verb: control.Apply, Kind: control.KindDefinition, Name: "p", Definition: &policy})
		source.MakeQueue("q", control.QueueSpec{})
		time.Sleep(3 * time.Second)
		partial.restoreAll(source.backUpAll())
		contents := source.backUpAll()
		text, err := json.Marshal(policy)
		succeed(t, err)
		contents.Resources = []archive.Resource{{Kind: string(control.KindDefinition), Name: "p", Spec: text}}
		whole.restoreAll(contents)
		time.Sleep(15 * time.Second)
		for _, c := range []*testCluster{whole, partial} {
			if q := c.Queue("q"); q.Spec.Delivery.MaxLength != 1000 || q.Metadata.Generation != 1 {
				t.Errorf("the queue has %+v in generation %d", q.Spec, q.Metadata.Generation)
			}
		}
		if got, want := whole.Queue("q").Spec.Policies, source.Queue("q").Spec.Policies; got != want {
			t.Errorf("the queue has the policies %s, want %s", got, want)
		}
	})
}

func TestRestoreExpiresNoMessageThatAPolicyHasSpared(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		source.MakeQueue("q", control.QueueSpec{})
		_, err := source.client.Publish(source.Ctx, "q", []byte("old"))
		succeed(t, err)
		time.Sleep(40 * time.Second)
		source.Change(control.Mutation{
			Verb: control.Apply, Kind: control.KindDefinition, Name: "p", Definition: &control.DefinitionSpec{
				Type: "policy", VirtualHost: "/", Name: "p", Value: `{"pattern":"","definition":{"message-ttl":20000}}`,
			},
		})
		time.Sleep(3 * time.Second)
		_, err = source.client.Publish(source.Ctx, "q", []byte("new"))
		succeed(t, err)
		target.restoreAll(source.backUpAll())
		again := startTestCluster(t, 1)
		again.restoreAll(target.backUpAll())
		time.Sleep(25 * time.Second) // longer than the time to live, also if that counted from the restore
		for i, c := range []*testCluster{source, target, again} {
			d := c.lease("q")
			if body := string(c.Body(d)); body != "old" {
				t.Errorf("cluster %d delivers %q", i, body)
			}
			succeed(t, d.Accept(c.Ctx))
			c.Until("the later message has expired", func() bool { return c.Live("q").Expired == 1 })
		}
	})
}

func TestRestoreConvertsImportedDefaults(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		source.MakeQueue("ttl.late", control.QueueSpec{Delivery: control.DeliveryPolicy{TTL: control.Duration(600e9)}})
		contents := source.backUpAll() // with what release 0.7.0 has added
		isLate := func(q *archive.Queue) bool { return q.Name == "ttl.late" }
		lists.First(contents.Queues, isLate).Defaults = []byte(`{"from":"ttl","fields":["delivery.ttl"]}`)
		contents.Resources = []archive.Resource{
			{Kind: "QueueDefaults", Name: "ttl", Spec: []byte(`{"match":"ttl*","queue":{"delivery":{"ttl":"10m"}}}`)},
			{Kind: "Definition", Name: "imported-defaults:ttl", Spec: []byte(`{"type":"imported-defaults","name":"ttl",
				"virtualHost":"/","value":"{\"policies\":[{\"name\":\"ttl\"}],\"digest\":\"a3cc929cc8a04a48\"}"}`)},
		}
		target.restoreAll(contents)
		if q := target.Queue("ttl.late"); q.Spec.Delivery.TTL == 0 || len(target.Nodes[0].Registry().QueueDefaults) > 0 {
			t.Errorf("the queue has %+v, or the defaults are back", q.Spec)
		}
		target.Change(control.Mutation{Verb: control.Delete, Kind: control.KindDefinition, Name: "policy:/:ttl"})
		if q := target.Queue("ttl.late"); q.Spec.Delivery.TTL != 0 {
			t.Errorf("without its policy, the queue has %+v", q.Spec)
		}
	})
}

func TestRestoreKeepsADeadLetterQueueThatDefaultsMadeWeaker(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 3), startTestCluster(t, 3)
		source.Change(control.Mutation{
			Verb: control.Apply, Kind: control.KindQueueDefaults, Name: "d",
			QueueDefaults: &control.QueueDefaultsSpec{Match: "dead", Queue: control.DefaultValues{Replicas: 1}},
		})
		declare := func(name string, spec control.QueueSpec) {
			source.Change(control.Mutation{
				Verb: control.Create, Kind: control.KindQueue, Name: name, Queue: &spec, Defaults: new(control.TakeDefaults),
			})
		}
		declare("dead", control.QueueSpec{})
		declare("work", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{DeadLetterQueue: "dead"}})
		source.Until("both are ready", func() bool {
			return source.Queue("dead").Status.Phase == control.Ready && source.Queue("work").Status.Phase == control.Ready
		})
		target.restoreAll(source.backUpAll())
		work, dead := target.Queue("work"), target.Queue("dead")
		if work.Spec.Replicas != 3 || dead.Spec.Replicas != 1 || work.Status.Defaults != nil {
			t.Errorf("the queues are %+v and %+v", work, dead)
		}
	})
}

func TestSparedMessageKeepsItsEarlierTimeToLive(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		source.MakeQueue("q", control.QueueSpec{Delivery: control.DeliveryPolicy{TTL: control.Duration(time.Minute)}})
		_, err := source.client.Publish(source.Ctx, "q", nil)
		succeed(t, err)
		source.Change(control.Mutation{
			Verb: control.Apply, Kind: control.KindDefinition, Name: "p", Definition: &control.DefinitionSpec{
				Type: "policy", VirtualHost: "/", Name: "p", Value: `{"pattern":"","definition":{"message-ttl":1000}}`,
			},
		})
		time.Sleep(30 * time.Second)
		target.restoreAll(source.backUpAll())
		for _, want := range []uint64{1, 0} { // about 30 s are left
			time.Sleep(20 * time.Second)
			if a, b := source.Live("q").Ready, target.Live("q").Ready; a != want || b != want {
				t.Errorf("the clusters have %d and %d messages, want %d", a, b, want)
			}
		}
	})
}
