//go:build system

package cluster

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fuzz/testbed"
)

// event is something that an operator does, by the commands of docs/operations/install.md.
type event struct {
	name string
	do   func(*maintenance)
}

var events = []event{
	{"rolling restart", (*maintenance).restartAll},
	{"drain", (*maintenance).drain},
	{"leader transfer", (*maintenance).transferLeaders},
	{"node add or remove", (*maintenance).addOrRemove},
	{"node replace", (*maintenance).replace},
	{"change of replicas", (*maintenance).changeReplicas},
	{"worker restart", (*maintenance).restartWorkers},
	{"repair and rebalance", (*maintenance).repair},
}

// perform carries out an event, and waits until the cluster is ready for the next.
func (m *maintenance) perform(number int, e event) {
	m.mu.Lock()
	m.event = e.name
	m.mu.Unlock()
	m.note("event %d: %s", number, e.name)
	e.do(m)
	m.awaitInSync()
	testbed.Sleep(m.ctx, time.Duration(m.rng.Int64N(int64(count(100, 1000))))*time.Millisecond)
}

func (m *maintenance) note(format string, args ...any) {
	m.t.Helper()
	m.t.Logf("%s %s", clock(time.Now()), fmt.Sprintf(format, args...))
}

// operate runs a command of weida.
func (m *maintenance) operate(args ...string) {
	m.t.Helper()
	m.note("weida %v", args)
	m.must(m.command(args...))
}

func (m *maintenance) awaitInSync() {
	m.t.Helper()
	m.must(m.command("status", "--wait", "in-sync", "--timeout", hang.String()))
}

func pick[T any](m *maintenance, list []T) T { return list[m.rng.IntN(len(list))] }

// terminate sends SIGTERM to a node once the cluster can do without it, and waits for its exit.
func (m *maintenance) terminate(x *node) {
	m.t.Helper()
	m.within(hang, x.Name+" can stop", func() error { return m.command("check", "can-stop", x.Name) })
	m.note("SIGTERM %s", x.Name)
	m.must(x.StopBy(syscall.SIGTERM))
	m.note("%s has exited", x.Name)
}

func (m *maintenance) restartAll() {
	for _, i := range m.rng.Perm(len(m.nodes)) {
		m.terminate(m.nodes[i])
		testbed.Sleep(m.ctx, time.Duration(m.rng.IntN(2)*count(0, 1500))*time.Millisecond) // longer than a publish may take
		m.start(m.nodes[i])
		m.awaitInSync()
	}
}

func (m *maintenance) drain() {
	x := m.leader(pick(m, m.queues).name)
	m.operate("node", "drain", x.Name, "--wait")
	m.operate("node", "undrain", x.Name)
}

func (m *maintenance) transferLeaders() {
	m.transferGroup("control", "control")
	for _, q := range m.oneOfEachGroup() {
		m.transfer(q.name)
	}
}

// oneOfEachGroup returns the queues without those that follow another one in its pool.
func (m *maintenance) oneOfEachGroup() []*jobQueue {
	sameGroup := func(a, b *jobQueue) bool { return m.groupOf(a.name) == m.groupOf(b.name) }
	return slices.CompactFunc(slices.Clone(m.queues), sameGroup)
}

func (m *maintenance) transfer(queue string) {
	group := m.groupOf(queue)
	m.transferGroup(group, strings.TrimPrefix(group, status.QueueGroup("")))
}

// transferGroup moves the leadership of a group, which the command line calls name, to another of its voters.
func (m *maintenance) transferGroup(group, name string) {
	var first uint64 // the term before the transfer
	var asked time.Time
	m.within(hang, "the leadership of "+group+" moves", func() error {
		g, err := m.group(group)
		switch first = cmp.Or(first, g.Term); {
		case err != nil || g.Leader == "":
		case g.Term > first: // --wait would wait in vain if the cluster moves it on to balance the nodes
			return nil
		case time.Since(asked) > 3*time.Second:
			to := pick(m, m.others(m.named(g.Leader))).Name // the command refuses a node that has no replica
			if err = m.command("quorum", "transfer-leader", name, to); err == nil {
				asked = time.Now()
				m.note("%s goes from %s to %s", group, g.Leader, to)
			}
		}
		return cmp.Or(err, fmt.Errorf("%q leads it in term %d", g.Leader, g.Term))
	})
}

// awaitLeader waits until a node leads a queue.
func (r *rig) awaitLeader(queue string, x *node) {
	r.t.Helper()
	r.awaitLive(queue, "is led by "+x.Name, func(l status.Live) bool { return l.Leader == x.Name })
}

// addOrRemove keeps the cluster at four or five nodes. The first three stay, because a client that uses one node dials
// only the addresses that it was given.
func (m *maintenance) addOrRemove() {
	if len(m.nodes) == 4 {
		ports, err := endpoint.FreePorts(1)
		m.must(err)
		m.added++
		name := fmt.Sprint("n", m.added)
		m.enrol("add", name, fmt.Sprintf("%s=127.0.0.1:%d", name, ports[0]), "")
		return
	}
	x := pick(m, slices.DeleteFunc(slices.Clone(m.nodes), func(x *node) bool {
		return x.Name == "n1" || x.Name == "n2" || x.Name == "n3"
	}))
	m.awaitVoters()
	if m.rng.IntN(2) == 0 {
		m.operate("node", "drain", x.Name, "--wait")
	}
	m.within(hang, x.Name+" can be removed", func() error { return m.command("node", "remove", x.Name, "--dry-run") })
	m.operate("node", "remove", x.Name)
	m.awaitExit(x)
	m.note("%s has exited", x.Name)
	m.forget(x)
}

// awaitVoters waits until all five nodes vote in the control group. A removal is refused while they are promoted.
func (m *maintenance) awaitVoters() {
	m.within(hang, "every node votes", func() error {
		nodes, err := m.api().Nodes(m.ctx)
		if i := slices.IndexFunc(nodes, func(n status.Member) bool { return !n.Status.Voter }); i >= 0 {
			return fmt.Errorf("%s is a learner", nodes[i].Metadata.Name)
		}
		return err
	})
}

func (m *maintenance) replace() {
	x := pick(m, m.nodes)
	m.terminate(x)
	m.forget(x)
	m.enrol("replace", x.Name, x.Name, x.AMQP)
}

func (m *maintenance) forget(x *node) {
	m.Forget(x.Node)
	m.nodes = m.others(x)
	m.http.set(m.nodes)
}

// enrol runs `node add` or `node replace`, and starts the node. amqp is the address of its AMQP listener, or "".
func (m *maintenance) enrol(verb, name, arg, amqp string) {
	m.t.Helper()
	out, err := os.MkdirTemp(m.Dir, verb)
	m.must(err)
	m.operate("node", verb, arg, "--out", out)
	x, err := m.Adopt(filepath.Join(out, name), amqp)
	m.must(err)
	m.nodes = append(m.nodes, &node{Node: x})
	m.http.set(m.nodes)
	m.must(m.Start(x))
}

// repair stops a node until others take over its replicas, and then rebalances. Every second time, the node returns as
// soon as the first move has begun.
func (m *maintenance) repair() {
	m.repairs++
	x := m.leader(pick(m, m.queues).name)
	m.operate("cluster", "set", "--repair-after", "10s")
	m.terminate(x)
	m.within(hang, "the replicas of "+x.Name+" move", func() error {
		queues, _, queuesErr := m.api().ListWith(m.ctx, control.KindQueue, adminclient.ListOptions{Local: true})
		pools, _, poolsErr := m.api().ListWith(m.ctx, control.KindPool, adminclient.ListOptions{Local: true})
		err := cmp.Or(queuesErr, poolsErr)
		left, moving := 0, false
		for _, q := range append(queues, pools...) {
			moving = moving || q.Status.Step != control.Steady
			if slices.ContainsFunc(q.Status.Placement, func(r control.Replica) bool { return r.Node == x.Key.String() }) {
				left++
			}
		}
		if err == nil && left > 0 && (!moving || m.repairs%2 == 0) {
			return fmt.Errorf("it has %d", left)
		}
		m.note("%s has %d replicas left", x.Name, left)
		return err
	})
	m.start(x)
	m.operate("cluster", "set", "--repair-after", "15m")
	m.awaitInSync()
	m.operate("rebalance", "--wait")
}

// changeReplicas takes each group to one replica or to one on every node, and back to three.
func (m *maintenance) changeReplicas() {
	m.apply(deadJobs, control.QueueSpec{Replicas: len(m.nodes)}) // it may not have fewer than its queues
	var names []string
	for _, back := range []bool{false, true} {
		for _, q := range m.oneOfEachGroup() {
			spec := q.spec
			if !back {
				spec.Replicas = pick(m, []int{1, len(m.nodes)})
				names = append(names, q.name)
			}
			m.note("%s gets %d replicas", q.name, spec.Replicas)
			m.put(q.name, spec)
		}
		m.observed(names...)
	}
	m.apply(deadJobs, control.QueueSpec{Replicas: 3})
}

// restartWorkers stops half of the workers in order, and starts others in their place.
func (m *maintenance) restartWorkers() {
	for _, w := range m.workers {
		if m.rng.IntN(2) == 0 {
			w.stop()
			w.stop = w.start()
		}
	}
}
