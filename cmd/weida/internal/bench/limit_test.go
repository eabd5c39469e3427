package bench

import (
	"strings"
	"testing"
	"time"

	"weida/workload/load"
)

// unsaturated is a measurement on machines of 16 cores, in which no part is fully used.
func unsaturated() use {
	u := use{
		result: load.Result{Messages: 100_000, Took: time.Second, Mean: 2500 * time.Microsecond},
		spec:   load.Spec{Bytes: 256, InFlight: 256},
		client: cpuUse{machine: "client", cores: 16, used: 0.8, busy: 0.05},
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		u.nodes = append(u.nodes, nodeUse{
			name: name, cpuUse: cpuUse{machine: name, cores: 16, used: 1.2, busy: 0.1}, shards: 0.5, busiestShard: 0.5,
			flushing: 0.4, flush: 0.0001, commit: 0.002, peerTrip: 0.0001, clientTrip: 0.0001,
		})
	}
	return u
}

// use lets the process itself keep its cores busy.
func (c *cpuUse) use(share float64) {
	c.busy = share
	c.used = share * float64(c.cores)
}

// crowd puts all processes on two cores that other programs keep busy, which makes round trips long.
func crowd(u *use) {
	u.client = cpuUse{machine: "one", cores: 2, used: 0.2, busy: 1}
	for i := range u.nodes {
		u.nodes[i].cpuUse = u.client
		u.nodes[i].peerTrip = 0.015
	}
}

func TestLimit(t *testing.T) {
	for text, c := range map[string]struct {
		change func(*use)
		kind   LimitKind
	}{
		"no part is fully used":         {func(*use) {}, Unknown},
		"the client: only 1 in flight":  {func(u *use) { u.spec.InFlight = 1 }, Client},
		"the client's CPU":              {func(u *use) { u.client.use(0.99) }, Client},
		"the client: it is paused":      {func(u *use) { u.clientPaused = 0.5 }, Client},
		"the CPU of n2: 97 % of 16":     {func(u *use) { u.nodes[1].use(0.97) }, CPU},
		"the CPU of n3: it uses up":     {func(u *use) { u.nodes[2].throttled = 0.9 }, CPU},
		"one shard of n1":               {func(u *use) { u.nodes[0].busiestShard = 0.98 }, Shard},
		"one connection of n2":          {func(u *use) { u.nodes[1].used = 2.5 }, Unknown},
		"the network between the nodes": {func(u *use) { u.nodes[0].peerTrip = 0.0015 }, Network},
		"none: it keeps up":             {func(u *use) { u.spec.Rate = 100_000 }, None},
		"unknown: node n3":              {func(u *use) { u.unknown = "node n3 gave no counters" }, Unknown},

		"busy host: other programs use 60 % of the 2 cores of n1, n2, n3 and the client": {crowd, Unknown},

		"92 % of the 16 cores of n2": {func(u *use) { u.nodes[1].busy = 0.995 }, Unknown},
		"busy host: other programs or the broker": {func(u *use) {
			crowd(u)
			u.nodes = nil
		}, Unknown},
		"the client: its rate limit on n1": {func(u *use) {
			crowd(u)
			u.nodes[0].rateLimited = 0.9
		}, Client},
		"unknown: no part": {func(u *use) { // all processes are idle, but flushes explain the latency
			u.client.used = 0.1
			for i := range u.nodes {
				u.nodes[i].used = 0.1
				u.nodes[i].flush = 0.001
			}
		}, Unknown},
		"round trips of 11.0 ms at n1": {func(u *use) { u.nodes[0].peerTrip = 0.011 }, Network},
		"a slow network, with round trips of 11.0 ms, or the CPU of n1": {func(u *use) {
			u.nodes[0].peerTrip = 0.011
			u.nodes[0].use(0.92)
		}, Unknown},
		"the disk of n3": {func(u *use) {
			u.nodes[2].flushing = 0.99
			u.nodes[2].flush = 0.001
		}, Disk},
	} {
		u := unsaturated()
		c.change(&u)
		if got := u.limit(); got.Kind != c.kind || !strings.Contains(got.Text, text) {
			t.Errorf("got %+v, want %s with %q", got, c.kind, text)
		}
	}
}

func TestRivalKeepsItsPasswordToItself(t *testing.T) {
	t.Setenv(PasswordVariable, "from/the:environment")
	r, err := ParseRival("amqp://ann:secret@one, amqps://bob@two/host")
	if err != nil {
		t.Fatal(err)
	}
	if password, _ := r[1].User.Password(); r.String() != "amqp://one,amqps://two" ||
		password != "from/the:environment" {
		t.Errorf("%v has the password %q", r, password)
	}
	for _, text := range []string{"amqp://ann:secret%@one", "ann:secret@one", "amqp://ann:secret@one,nats://two", ""} {
		if _, err := ParseRival(text); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q gives %v", text, err)
		}
	}
}
