package admin

import "testing"

// A voter that answers and is catching up counts for the majority, and never as in step.
func TestVotersThatCatchUpAnswer(t *testing.T) {
	const wait = "wait; if it lasts, check the load, disks and network of the voters' nodes"
	const both = "1 of 3 voters are in step, 2 more answer and are catching up"
	for _, row := range []struct {
		name        string
		state       string
		change      func(*Cluster)
		health      GroupHealth
		why, remedy string
	}{
		{"both are probed", "probe", func(*Cluster) {}, Degraded, both, wait},
		{"both get a snapshot", "snapshot", func(*Cluster) {}, Degraded, both, wait},
		{
			"one is down", "probe", func(c *Cluster) { c.down(3) }, Degraded,
			"1 of 3 voters are in step, 1 more answers and is catching up", "bring back the voters that do not answer",
		},
		{
			"both are down", "probe", func(c *Cluster) { c.down(2); c.down(3) }, Unavailable,
			"1 of 3 voters answer, a majority is 2", "bring back the voters that do not answer",
		},
		{
			"only the leader hears them", "probe", func(c *Cluster) { c.disconnect(2, 3) }, Unknown,
			"1 of 3 voters answer now, a majority is 2", "bring back the nodes of the voters that do not answer",
		},
		{
			"stalled", "probe", func(c *Cluster) { c.queueOn(1).Waiting, c.queueOn(1).StalledMS = 3, stalledMax },
			Unavailable, "3 proposals wait and nothing was committed for 5000 ms",
			"all voters answer; check the load, disks and network of their nodes",
		},
	} {
		c := town(3)
		for i := 1; i <= 2; i++ {
			f := &c.queueOn(1).Replication.Followers[i]
			f.State, f.Match, f.CaughtUpMS = row.state, 15, 1500
		}
		row.change(c)
		if g := c.group("queue/a"); g.Health != row.health || g.Why != row.why || g.Remedy != row.remedy || g.InStep != 1 {
			t.Errorf("%s: %+v", row.name, g)
		}
		for node := uint64(1); node <= 3; node++ {
			if c.CanStop(node).OK {
				t.Errorf("%s: node %d may stop", row.name, node)
			}
		}
		if v := c.UnderReplicated(); row.why == both && (len(v.Findings) != 1 || v.Findings[0].Why != both) {
			t.Errorf("%s: %+v", row.name, v)
		}
	}
}
