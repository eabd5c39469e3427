package status_test

import (
	"slices"
	"strings"
	"testing"

	. "weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/control"
)

// held returns an upgraded cluster of four nodes at the previous version. The given nodes hold that version.
func held(holders ...int) *statustest.Cluster {
	c := statustest.New(4)
	c.Registry.ClusterVersion = control.MinClusterVersion
	for i := range c.Facts {
		c.Facts[i].MaxClusterVersion = control.MaxClusterVersion
	}
	for _, n := range holders {
		c.Facts[n-1].HoldVersion = control.MinClusterVersion
	}
	return c
}

func noticeWith(c *statustest.Cluster, reason string) (Notice, bool) {
	list := c.Status().Notices
	i := slices.IndexFunc(list, func(n Notice) bool { return n.Reason == reason })
	if i < 0 {
		return Notice{}, false
	}
	return list[i], true
}

func TestLastHolderIsNotRemoved(t *testing.T) {
	raised := held(3)
	raised.Registry.ClusterVersion = control.MaxClusterVersion
	otherLeaves := held(2, 3)
	otherLeaves.Registry.Nodes[1].Metadata.DeletionTimestamp = 1
	for name, test := range map[string]struct {
		c       *statustest.Cluster
		refused bool
	}{
		"no hold":                  {held(), false},
		"the only holder":          {held(3), true},
		"another node holds":       {held(2), false},
		"two holders":              {held(2, 3), false},
		"the other one is leaving": {otherLeaves, true},
		"the version has risen":    {raised, false},
	} {
		for _, dry := range []bool{false, true} {
			_, err := CheckLeaving(&test.c.Cluster, control.Mutation{Verb: control.NodeRemove, Name: "n3"}, dry)
			if (err != nil) != test.refused || (err != nil && !strings.Contains(err.Error(), "WEIDA_HOLD_VERSION=12")) {
				t.Errorf("%s, dry = %v: %v; want refused = %v", name, dry, err, test.refused)
			}
		}
	}
}

func TestNoticeNamesTheNodesWithoutTheHold(t *testing.T) {
	if n, _ := noticeWith(held(1, 3), ReasonPartialHold); !strings.Contains(n.Message, "on n1, n3 and not on n2, n4") ||
		n.Unhealthy {
		t.Errorf("the notice is %+v", n)
	}
	upgrading := held(1)
	for i := 1; i < len(upgrading.Facts); i++ {
		upgrading.Facts[i].MaxClusterVersion = control.MinClusterVersion
	}
	for name, c := range map[string]*statustest.Cluster{"none": held(), "all": held(1, 2, 3, 4), "upgrading": upgrading} {
		if n, found := noticeWith(c, ReasonPartialHold); found {
			t.Errorf("%s: %+v", name, n)
		}
	}
}

func TestNoticeOfADelayedExchangeWithoutAQueue(t *testing.T) {
	c := held()
	c.Registry.Queues[0].Metadata.Name = "amq.delayed:later"
	if n, found := noticeWith(c, ReasonNoDelayQueue); found {
		t.Errorf("without the exchange: %+v", n)
	}
	c.Registry.Exchanges = []control.Exchange{{Metadata: control.Metadata{Name: "later"}}}
	c.Registry.Exchanges[0].Spec.Delayed = true
	if n, _ := noticeWith(c, ReasonNoDelayQueue); n.Object != "exchange/later" || !n.Unhealthy {
		t.Errorf("with the exchange: %+v", n)
	}
	c.Registry.Queues[0].Spec.Delays = true
	if n, found := noticeWith(c, ReasonNoDelayQueue); found {
		t.Errorf("for the exchange's own queue: %+v", n)
	}
	c.Registry.Exchanges[0].Metadata.Name = strings.Repeat("x", control.DelayedNameMax+1)
	if n, _ := noticeWith(c, ReasonNoDelayQueue); !strings.Contains(n.Message, "shorter name") {
		t.Errorf("for a long name: %+v", n)
	}
}
