//go:build system

package frameworks

import (
	"syscall"
	"testing"
	"time"

	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// withDefaults are applications that leave their framework's settings alone. Their jobs take time, and begin in the
// order of delivery.
var withDefaults = []struct {
	traffic
	queue string
}{
	{traffic{"celery", python("teams_celery.py", "ROLE=traffic")}, "celery"},
	{traffic{"aio-pika", python("traffic_aio_pika.py")}, "aio.traffic"},
	{traffic{"spring", java("spring", "PlainTraffic")}, "boot.traffic"},
	{traffic{"amqplib", node("traffic_amqplib.js")}, "amqplib.traffic"},
	{traffic{"nameko", python("traffic_nameko.py")}, "evt-source-number--counter.work"},
}

// teamApp is a running application of withDefaults.
type teamApp struct {
	team   *team
	sender *sender
	queue  string
	last   tally // at the last check
}

// TestDefaults takes the applications through rates, a full quota, a pause of each node and a rolling restart. Each job
// that was sent without an error must run once, and in order. None may run twice: only a stopping node ends a
// connection here, and it waits for the running jobs.
func TestDefaults(t *testing.T) {
	tier.Long(t)
	c := launchWeida(t)
	var apps []*teamApp
	for _, a := range withDefaults {
		m := newTeam(t, c)
		m.limit(control.ClientLimits{Consumers: 10}) // only a client with a limit has a use
		apps = append(apps, &teamApp{team: m, sender: m.launch(a.traffic), queue: a.queue})
	}
	checkJobs(t, apps, "start", false)
	for _, a := range apps {
		meetRates(a.team, a.sender)
	}
	checkJobs(t, apps, "rate", false)
	for _, a := range apps {
		meetQuota(a.team, a.sender, a.queue)
		a.team.quota(control.QuotaSpec{Bytes: 1 << 30})
	}
	checkJobs(t, apps, "quota", true)
	for _, x := range c.Nodes {
		prepareFault(t, c, apps)
		must(t, x.Freeze())
		time.Sleep(6 * time.Second)
		must(t, x.Thaw())
		checkJobs(t, apps, "pause of "+x.Name, false)
	}
	for i, x := range c.Nodes {
		prepareFault(t, c, apps)
		must(t, x.StopBy(syscall.SIGTERM))
		time.Sleep(downtime)
		must(t, x.Start())
		checkJobs(t, apps, "restart of "+x.Name, i == 0) // the applications know only the first node
	}
}

// prepareFault waits until the replicas are in sync. It then gives each worker a backlog, so that the fault meets jobs
// that run and jobs that wait.
func prepareFault(t *testing.T, c *testbed.Cluster, apps []*teamApp) {
	if out, err := c.Command(bounded(t), "status", "--wait", "in-sync").CombinedOutput(); err != nil {
		t.Fatalf("status: %v\n%s", err, out)
	}
	for _, a := range apps {
		a.team.pause(a.queue)
	}
	time.Sleep(2 * time.Second)
	for _, a := range apps {
		a.team.resume(a.queue)
	}
}

// checkJobs waits for fresh traffic, and checks what has happened since the last check.
func checkJobs(t *testing.T, apps []*teamApp, when string, sendsMayFail bool) {
	var senders []*sender
	for _, a := range apps {
		senders = append(senders, a.sender)
	}
	awaitTraffic(t, senders, recovery, when)
	for _, a := range apps {
		t.Run(when+"/"+a.sender.name, func(t *testing.T) {
			last, n := a.last, a.sender.count(t)
			a.last = n
			failed, repeated, late := n.failed-last.failed, n.repeated-last.repeated, n.late[len(last.late):]
			t.Logf("%d jobs sent, %d sends failed", len(n.sent)-len(last.sent), failed)
			if repeated > 0 || len(late) > 0 || (failed > 0 && !sendsMayFail) {
				t.Errorf("%d sends failed, %d jobs ran again, and these ran out of order: %v", failed, repeated, late)
			}
			must(t, a.sender.failure)
		})
	}
}
