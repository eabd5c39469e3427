//go:build full

package connectortest_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// recalled is what a source's start has shown.
type recalled struct{ known, replaced, reported, inBasis bool }

// recall starts and stops a new Connector, whose driver asks about a topic.
func (r *rig) recall(o func(*connector.Options), name, id string) (got recalled) {
	r.T.Helper()
	m := newMemory()
	m.onOpen = func(o driver.Options) (err error) {
		got.known, got.replaced, err = o.Recall(r.Ctx, name, id)
		return err
	}
	options := r.through(m, memorySpec("source", "none"))
	options.Changed = func(s connector.Status) { got.reported = got.reported || s.Reason == string(driver.PositionLost) }
	o(&options)
	u := r.run(options)
	s := u.untilWhy(control.Ready, "")
	u.stop()
	got.inBasis = strings.Contains(s.Basis, "created again")
	return got
}

func (r *rig) producerIDs(ctx context.Context) (ids []string, err error) {
	list, err := r.Admin(0).Users(ctx, "q", status.Producers)
	for _, p := range list {
		ids = append(ids, p.ID)
	}
	return ids, err
}

func TestQueueRemembersTheTopicsOfASource(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := &rig{Cluster: inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminRole, inprocess.AdminPort)}
		r.MakeQueue("q", control.QueueSpec{})
		listed := func(o *connector.Options) { o.Producers = r.producerIDs }
		for _, c := range []struct {
			name, id string
			want     recalled
		}{
			{"topic a", "1", recalled{}},
			{"topic a", "1", recalled{known: true}},
			{"topic a", "2", recalled{replaced: true, reported: true, inBasis: true}},
			{"topic a", "2", recalled{known: true, inBasis: true}},
			{"topic b", "", recalled{}},
			{"topic b", "", recalled{known: true}},
			{"topic b", "3", recalled{}}, // the other broker was upgraded
		} {
			if got := r.recall(listed, c.name, c.id); got != c.want {
				t.Errorf("%+v: got %+v", c, got)
			}
		}
		ids, err := r.producerIDs(r.Ctx)
		want := []string{ // queues store them
			"connector-7", "connector-7-23485e59233d022140cc247ea6daaf7b", "connector-7-2c3cf2a6fb454e57c3b80f9c470d7286",
			"connector-7-49a494cca9e831a577ab63fe5b7de92c", "connector-7-54999acdceb5f0af6311fe90380a515a",
			"connector-7-7bc6602f635c10f6d0179eef6ba4ea76", "connector-7-8e6f6f04b3f55465239f0c70dc1561ae",
			"connector-7-c25affa41cdeaf3f7f52428e301e9120",
		}
		if r.Check(err); !slices.Equal(ids, want) {
			t.Errorf("the ids have changed to %q", ids)
		}

		o := r.through(newMemory(), memorySpec("source", "none"))
		listed(&o)
		r.Check(connector.New(o).Forget(r.Ctx))
		if ids, err = r.producerIDs(r.Ctx); err != nil || len(ids) > 0 {
			t.Fatalf("the deleted connector has left %q: %v", ids, err)
		}
	})
}
