//go:build system

package cluster

import (
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
)

// A leader is killed while workers of each kind run jobs. No job starts again, and each accept
// applies. Some jobs end before the next leader serves their queue. The others outlast their ack timeout.
func TestJobsOutlastAKilledLeader(t *testing.T) {
	tier.System(t)
	t.Parallel()
	m := newMaintenance(t, 3)
	victim, c := m.nodes[0], m.client()
	for _, w := range []struct {
		name   string
		worker worker
		count  int
		single bool
	}{{"direct", byWorkWith, 3, false}, {"forwarded", byWorkWith, 3, true}, {"http", m.http.work, 6, false}} {
		q := m.addQueue(w.name, shortAckTimeout)
		q.spec.Placement.PreferredLeader = victim.Name
		m.apply(q.name, q.spec)
		m.awaitLeader(q.name, victim)
		m.addWorkers(q, w.count, w.worker, w.single)
	}
	for _, takes := range []time.Duration{13 * time.Second, 2 * time.Second} {
		for _, q := range m.queues {
			for seq := range uint64(len(m.nodes)) { // the workers take turns, and use all nodes
				m.startJob(c, q, job{Seq: seq, Takes: takes})
			}
		}
	}
	m.kill(victim)
	m.check()
}

// A job runs at one of eight workers while its leader stops in order, or hands over the queue. It passes to no other
// worker, and is not dead-lettered.
func TestJobOutlastsAPlannedChangeOfLeader(t *testing.T) {
	tier.System(t)
	t.Parallel()
	m := newMaintenance(t, 3)
	q, c := m.addQueue("q", 0), m.client()
	m.addWorkers(q, 8, byWork, false)
	m.startJob(c, q, job{Seq: 1, Takes: 2 * time.Second})
	m.transfer(q.name)
	m.checkJobs(q)
	m.startJob(c, q, job{Seq: 2, Takes: 3 * time.Second})
	m.terminate(m.leader(q.name))
	m.check()
}
