package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
	"weida/fuzz/testbed/tier"
	"weida/raftstore"
)

func exchangeChange(verb Verb, name string, typ ExchangeType) Command {
	m := &Mutation{Verb: verb, Kind: KindExchange, Name: name, At: 1}
	if verb != Delete {
		m.Exchange = &ExchangeSpec{Type: typ}
	}
	return Command{Mutation: m}
}

func queueChange(verb Verb, name string) Command {
	m := &Mutation{Verb: verb, Kind: KindQueue, Name: name, At: 1}
	if verb != Delete {
		m.Queue = &QueueSpec{}
	}
	return Command{Mutation: m}
}

// clientChange applies a client, or deletes it if spec is nil.
func clientChange(name string, spec *ClientSpec) Command {
	m := &Mutation{Verb: Delete, Kind: KindClient, Name: name, At: 1}
	if spec != nil {
		m.Verb, m.Client = Apply, new(*spec)
		m.Client.Fingerprint = name
	}
	return Command{Mutation: m}
}

func bindAs(by, exchange string, list ...Binding) Command {
	return Command{Bind: &Bind{Exchange: exchange, By: by, Bindings: list}}
}

// applyEncoded passes a command through its encoding, and applies it.
func applyEncoded(s *State, c Command) Result {
	back, err := Decode(c.Append(nil))
	if err != nil {
		panic(err)
	}
	return applyChecked(s, s.Version()+1, back)
}

func mustApply(t testing.TB, s *State, commands ...Command) {
	t.Helper()
	for _, c := range commands {
		if res := applyEncoded(s, c); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
}

// mayBindAll is the spec of a client that may make every binding.
var mayBindAll = &ClientSpec{
	Admin: []string{"*"}, Exchanges: ExchangePermissions{Consume: []string{"*"}, Admin: []string{"*"}},
}

// routed returns a registry with node 2, the topic exchange x, the queue q, and the client app, which has bound them.
func routed(t testing.TB) *State {
	s := NewState()
	mustApply(t, s, Command{Raise: &Raise{To: MaintenanceVersion}},
		Command{Register: &Register{NodeSpec: NodeSpec{Fingerprint: "node"}, Disk: "d", At: 1}},
		exchangeChange(Create, "x", ExchangeTopic), queueChange(Create, "q"), clientChange("app", mayBindAll),
		bindAs("app", "x", Binding{Queue: "q", Key: "a.#"}))
	return s
}

func queuesReached(s *State, exchange, key string) (names []string) {
	uid, _ := s.exchanges.routes.Exchange(exchange)
	targets, _ := s.exchanges.routes.Route(nil, uid, key) // an unknown exchange reaches nothing
	for _, target := range targets {
		names = append(names, target.Name)
	}
	slices.Sort(names)
	return names
}

// exchangeModel holds direct exchanges as plain maps. It works out at each question which bindings route.
type exchangeModel struct {
	exchanges map[string]bool
	queues    map[string]bool // true while it is being deleted
	clients   map[string]*ClientSpec
	bindings  map[modelBinding][]string // the creators
}

type modelBinding struct{ source, queue, exchange, key string }

func (m *exchangeModel) routes(b modelBinding) bool {
	return !m.queues[b.queue] && (m.bindings[b] == nil || slices.ContainsFunc(m.bindings[b], func(name string) bool {
		c := m.clients[name]
		return c != nil && (c.Role == AdminRole || Covers(c.Exchanges.Consume, b.source) &&
			(b.queue != "" && Covers(c.Admin, b.queue) || b.exchange != "" && Covers(c.Exchanges.Admin, b.exchange)))
	}))
}

func (m *exchangeModel) reached(from, key string) []string {
	seen, queues := map[string]bool{from: true}, map[string]bool{}
	for pending := []string{from}; len(pending) > 0; pending = pending[1:] {
		for b := range m.bindings {
			switch {
			case b.source != pending[0] || b.key != key || !m.routes(b):
			case b.queue != "":
				queues[b.queue] = true
			case !seen[b.exchange]:
				seen[b.exchange], pending = true, append(pending, b.exchange)
			}
		}
	}
	return slices.Sorted(maps.Keys(queues))
}

func (m *exchangeModel) bind(c *Bind) (accepted bool) {
	unbindable := func(b Binding) bool {
		deleting, exists := m.queues[b.Queue]
		return !m.exchanges[b.Exchange] && (!exists || deleting)
	}
	if !m.exchanges[c.Exchange] || !c.Remove && slices.ContainsFunc(c.Bindings, unbindable) {
		return false
	}
	for _, one := range c.Bindings {
		b := modelBinding{c.Exchange, one.Queue, one.Exchange, one.Key}
		switch creators, exists := m.bindings[b]; {
		case c.Remove:
			delete(m.bindings, b)
		case c.By == "" || exists && creators == nil:
			m.bindings[b] = nil
		case !slices.Contains(creators, c.By):
			m.bindings[b] = append(creators, c.By)
		}
	}
	return true
}

// step draws a command and does it in the model. Queues and exchanges have the same names.
func (m *exchangeModel) step(t *rapid.T, s *State) (c Command, accepted bool) {
	pick := func(from ...string) string { return rapid.SampledFrom(from).Draw(t, "pick") }
	list := func() []string { return []string{pick("*", "*", "a", "b")} }
	name, client := pick("a", "b"), pick("c", "d")
	deleting, exists := m.queues[name]
	switch what := pick("bind", "bind", "bind", "make", "make", "client", "client", "unbind", "delete", "revoke"); {
	case what == "make" && !m.exchanges[name]:
		m.exchanges[name] = true
		return exchangeChange(Create, name, ""), true
	case what == "make" && deleting:
		delete(m.queues, name)
		maps.DeleteFunc(m.bindings, func(b modelBinding, _ []string) bool { return b.queue == name })
		return Command{Remove: &Remove{Kind: KindQueue, UID: s.queues[name].Metadata.UID}}, true
	case what == "make":
		m.queues[name] = false
		return queueChange(Apply, name), true
	case what == "delete" && exists && !deleting:
		m.queues[name] = true
		return queueChange(Delete, name), true
	case what == "delete":
		accepted, m.exchanges[name] = m.exchanges[name], false
		maps.DeleteFunc(m.bindings, func(b modelBinding, _ []string) bool { return b.source == name || b.exchange == name })
		return exchangeChange(Delete, name, ""), accepted
	case what == "revoke":
		accepted, m.clients[client] = m.clients[client] != nil, nil
		return clientChange(client, nil), accepted
	case what == "client":
		m.clients[client] = &ClientSpec{Role: pick(ClientRole, ClientRole, AdminRole, ViewerRole)}
		if m.clients[client].Role == ClientRole {
			m.clients[client] = &ClientSpec{Admin: list(), Exchanges: ExchangePermissions{Consume: list(), Admin: list()}}
		}
		return clientChange(client, m.clients[client]), true
	default:
		c = bindAs(pick("", "c", "c", "d"), name)
		c.Bind.Remove = what == "unbind"
		for range 1 + drawSmall(t, 1) {
			b := Binding{Queue: pick("a", "b", ""), Key: pick("", "k")}
			if b.Queue == "" {
				b.Exchange = pick("a", "b")
			}
			c.Bind.Bindings = append(c.Bind.Bindings, b)
		}
		return c, m.bind(c.Bind)
	}
}

// Routes agree with the model while exchanges, queues, clients and bindings come and go, with restores in between.
func TestExchangeModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := exchangeModel{map[string]bool{}, map[string]bool{}, map[string]*ClientSpec{}, map[modelBinding][]string{}}
		s, twin := NewState(), NewState() // twin is never restored
		s.Apply(1, Command{Raise: &Raise{To: MaintenanceVersion}})
		twin.Apply(1, Command{Raise: &Raise{To: MaintenanceVersion}})
		var routesBefore string
		for range 150 {
			c, accepted := m.step(t, s)
			version := s.exchanges.routes.Version()
			if res := applyEncoded(s, c); accepted != (res.Err == nil) {
				t.Fatalf("%+v %+v: %v", c.Mutation, c.Bind, res.Err)
			}
			twin.Apply(s.Version(), c)
			if drawSmall(t, 9) == 9 {
				var err error
				if s, err = Restore(s.Snapshot()); err != nil {
					t.Fatal(err)
				}
			}
			routes, counted := "", 0
			for _, q := range [][2]string{{"a", ""}, {"a", "k"}, {"b", ""}, {"b", "k"}} {
				got, want := queuesReached(s, q[0], q[1]), m.reached(q[0], q[1])
				if !slices.Equal(got, want) {
					t.Fatalf("%q reaches %v, want %v", q, got, want)
				}
				routes += fmt.Sprint(got)
			}
			for _, e := range s.Exchanges() {
				counted += e.Status.Bindings
			}
			switch {
			case counted != len(m.bindings) || s.exchanges.routes.Len() != counted:
				t.Fatalf("%d bindings in statuses and %d in the table, want %d", counted, s.exchanges.routes.Len(), len(m.bindings))
			case routesBefore != "" && routes != routesBefore && s.exchanges.routes.Version() == version:
				t.Fatal("routes changed, and their version did not")
			case string(s.Snapshot()) != string(twin.Snapshot()):
				t.Fatal("two registries with one history differ")
			}
			routesBefore = routes
		}
	})
}

func TestBindingFollowsItsCreators(t *testing.T) {
	s := routed(t)
	for i, step := range []struct {
		command Command
		why     string
	}{
		{clientChange("app", &ClientSpec{Admin: []string{"q"}}), "app, which lacks the permission consume"},
		{clientChange("app", &ClientSpec{Exchanges: mayBindAll.Exchanges}), "lacks the permission admin on the queue"},
		{clientChange("app", mayBindAll), ""},
		{clientChange("app", nil), "app, which does not exist"},
		{clientChange("app", &ClientSpec{}), "app, which lacks"}, // a new client of that name
		{clientChange("app", mayBindAll), ""},
		{clientChange("other", mayBindAll), ""},
		{bindAs("other", "x", Binding{Queue: "q", Key: "a.#"}), ""},
		{clientChange("other", nil), ""},
		{clientChange("app", nil), "and by client other"},
		{bindAs("", "x", Binding{Queue: "q", Key: "a.#"}), ""},
		{bindAs("app", "x", Binding{Queue: "q", Key: "a.#"}), ""}, // which does not take it over
		{queueChange(Delete, "q"), "being deleted"},
	} {
		mustApply(t, s, step.command)
		b := slices.Collect(s.exchanges.routes.To(s.queues["q"].Metadata.UID, "", ""))[0]
		why, routes := s.WhyNotRouting(b), len(queuesReached(s, "x", "a")) == 1
		if routes != (step.why == "") || routes != (why == "") || !strings.Contains(why, step.why) {
			t.Errorf("step %d: routes is %v: %q", i, routes, why)
		}
	}
}

func TestFullListOfCreators(t *testing.T) {
	s := routed(t)
	for i := range 2 * creatorsMax {
		name := fmt.Sprint("c", i)
		mustApply(t, s, clientChange(name, mayBindAll), bindAs(name, "x", Binding{Queue: "q"}))
		if len(queuesReached(s, "x", "")) != 1 {
			t.Fatalf("the binding of %s does not route", name)
		}
		mustApply(t, s, clientChange(name, nil))
	}
	if _, err := Restore(s.Snapshot()); err != nil {
		t.Error(err)
	}
}

func TestExchangeRefusals(t *testing.T) {
	s, good := routed(t), Binding{Queue: "q", Key: "new"}
	long := Binding{Queue: "q", Key: strings.Repeat("k", routing.KeyMax)}
	for i, c := range []struct {
		command Command
		want    Reason
	}{
		{exchangeChange(Create, "x", ExchangeTopic), Exists},
		{exchangeChange(Apply, "x", ExchangeFanout), Invalid},
		{exchangeChange(Apply, "y", "random"), Invalid},
		{exchangeChange(Delete, "q", ""), NotFound},
		{bindAs("", "y", good), NotFound},
		{bindAs("", "x"), Invalid},
		{bindAs("no name", "x", good), Invalid},
		{bindAs("", "x", good, Binding{Exchange: "q"}), NotFound},
		{bindAs("", "x", good, Binding{}), Invalid},
		{bindAs("", "x", good, Binding{Queue: "q", Exchange: "x"}), Invalid},
		{bindAs("", "x", good, Binding{Queue: "q", Key: long.Key + "k"}), Invalid},
		{bindAs("", "x", good, Binding{Queue: "q", Key: "a\nb"}), Invalid},
		{bindAs("", "x", good, Binding{Queue: "q", Key: "a\x00b"}), Invalid}, // routing.SplitID would cut the key
		{bindAs("", "x", slices.Repeat([]Binding{good}, bindCountMax+1)...), Invalid},
		{bindAs("", "x", slices.Repeat([]Binding{long}, bindCountMax)...), Invalid},
		{clientChange("v", &ClientSpec{Role: ViewerRole, Exchanges: mayBindAll.Exchanges}), Invalid},
	} {
		if res := applyEncoded(s, c.command); res.Err == nil || res.Err.Reason != c.want || s.exchanges.routes.Len() != 1 {
			t.Errorf("case %d: %v and %d bindings, want %s", i, res.Err, s.exchanges.routes.Len(), c.want)
		}
	}
}

func TestLargestBindFitsAnEntry(t *testing.T) {
	b := Binding{Queue: strings.Repeat("q", 180), CreatedBy: slices.Repeat([]string{"c"}, creatorsMax)}
	list := slices.Repeat([]Binding{b}, bindCountMax)
	c := bindAs(strings.Repeat("c", ClientNameMax), strings.Repeat("x", NameMax), list[:BindBatchLen(list)]...)
	if size := len(c.Append(nil)); c.Bind.Validate() != nil || size > raftstore.MaxBatchBytes {
		t.Errorf("%d bytes: %v", size, c.Bind.Validate())
	}
}

func TestExchangesNeedTheirClusterVersion(t *testing.T) {
	s := NewState()
	mustApply(t, s, Command{Raise: &Raise{To: MaintenanceVersion - 1}})
	for _, c := range []Command{
		exchangeChange(Create, "x", ""), exchangeChange(Delete, "x", ""), clientChange("c", mayBindAll),
		bindAs("", "x", Binding{Queue: "q"}),
	} {
		res := applyEncoded(s, c)
		if res.Err == nil || res.Err.Reason != Unsafe || c.Bind == nil && c.Mutation.CheckVersion(s.ClusterVersion()) == nil {
			t.Errorf("%+v: %v", c.Mutation, res.Err)
		}
	}
}

func TestRefoundingKeepsExchanges(t *testing.T) {
	s := routed(t)
	mustApply(t, s, queueChange(Create, "old"), bindAs("", "x", Binding{Queue: "old", Key: "#"}),
		queueChange(Delete, "old"))
	node := s.Nodes()[0].Metadata.UID
	(&Refounding{Version: RecoveryGap, Leader: node, Disks: map[uint64]string{node: "new"}}).Apply(s)
	back, err := Restore(s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	if got := queuesReached(back, "x", "a.b"); !slices.Equal(got, []string{"q"}) || back.exchanges.routes.Len() != 1 {
		t.Errorf("reached %v by %d bindings", got, back.exchanges.routes.Len())
	}
}

// withBindings returns the registry of routed with a number of bindings from x to q.
func withBindings(t testing.TB, count int) *State {
	s := routed(t)
	for s.exchanges.routes.Len() < count {
		list := make([]Binding, min(bindCountMax, count-s.exchanges.routes.Len()))
		for i := range list {
			list[i] = Binding{Queue: "q", Key: fmt.Sprintf("order.%06d.*", s.exchanges.routes.Len()+i)}
		}
		mustApply(t, s, bindAs("app", "x", list...))
	}
	return s
}

func TestLimitOfBindings(t *testing.T) {
	tier.Volume(t)
	s, a, b := withBindings(t, 250_000-1), Binding{Queue: "q", Key: "a"}, Binding{Queue: "q", Key: "b"}
	if res := applyEncoded(s, bindAs("", "x", a, b)); res.Err == nil || res.Err.Reason != TooMany {
		t.Errorf("beyond the limit: %v", res.Err)
	}
	mustApply(t, s, bindAs("", "x", a, a), bindAs("", "x", a))
	mustApply(t, s, exchangeChange(Create, "y", ExchangeDirect))
	tried, _ := s.Try(bindAs("", "y", b))
	wantLimit(t, tried.Err, "250000 bindings")
	wantLimit(t, applyEncoded(s, bindAs("", "x", b)).Err, "250000 bindings", "rises to 1000000")
	mustApply(t, s, Command{Raise: &Raise{To: feature.ManyQueues}}, bindAs("", "x", b))
}

// BenchmarkBindings measures what holds the registry's lock, with 100,000 bindings.
func BenchmarkBindings(b *testing.B) {
	snapshot := withBindings(b, 100_000).Snapshot()
	restore := func(b *testing.B) *State {
		s, err := Restore(snapshot)
		if err != nil {
			b.Fatal(err)
		}
		return s
	}
	for name, work := range map[string]func(*testing.B, *State){
		"snapshot":        func(_ *testing.B, s *State) { s.Snapshot() },
		"restore":         func(b *testing.B, _ *State) { restore(b) },
		"delete-exchange": func(b *testing.B, s *State) { mustApply(b, s, exchangeChange(Delete, "x", "")) },
		"delete-client":   func(b *testing.B, s *State) { mustApply(b, s, clientChange("app", nil)) },
		"delete-queue": func(b *testing.B, s *State) {
			mustApply(b, s, queueChange(Delete, "q"), Command{Remove: &Remove{KindQueue, s.queues["q"].Metadata.UID, 0}})
		},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				s := restore(b)
				b.StartTimer()
				work(b, s)
			}
		})
	}
}

// Every decoded command leaves a registry with bindings that can be restored, and every restored one can route.
func FuzzExchanges(f *testing.F) {
	for _, c := range []Command{
		exchangeChange(Create, "y", ExchangeFanout), exchangeChange(Delete, "x", ""), clientChange("c", mayBindAll),
		bindAs("app", "x", Binding{Exchange: "x", Key: "#.#", CreatedBy: []string{"c"}}),
	} {
		f.Add(c.Append(nil), routed(f).Snapshot())
	}
	f.Fuzz(func(t *testing.T, command, snapshot []byte) {
		s, err := Restore(snapshot)
		if err != nil {
			s = routed(t)
		}
		for _, e := range s.Exchanges() {
			queuesReached(s, e.Metadata.Name, "a.b")
		}
		c, err := Decode(command)
		if err != nil {
			return
		}
		s = routed(t)
		s.Apply(s.Version()+1, c)
		back, err := Restore(s.Snapshot())
		if err != nil || string(back.Snapshot()) != string(s.Snapshot()) || string(c.Append(nil)) != string(command) {
			t.Errorf("%x is not canonical, or leads to a state that is not restored: %v", command, err)
		}
	})
}

func TestBindBeyondTheReachOfAMessageIsRefused(t *testing.T) {
	s := NewState()
	apply := func(c Command) {
		t.Helper()
		if res := s.Apply(s.Version()+1, c); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	apply(Command{Raise: &Raise{To: MaxClusterVersion}})
	fanout := &ExchangeSpec{Type: ExchangeFanout}
	apply(Command{Mutation: &Mutation{Verb: Create, Kind: KindExchange, Name: "x", Exchange: fanout, At: 1}})
	var list []Binding
	for i := range routing.TargetsMax + 1 {
		list = append(list, Binding{Queue: fmt.Sprint(i)})
		apply(Command{Mutation: &Mutation{Verb: Create, Kind: KindQueue, Name: list[i].Queue, Queue: &QueueSpec{}, At: 1}})
	}
	for some := range slices.Chunk(list[1:], bindCountMax) {
		c := &Bind{Exchange: "x", Bindings: some}
		if err := s.CheckReach(c); err != nil {
			t.Fatal(err)
		}
		apply(Command{Bind: c})
	}
	if err := s.CheckReach(&Bind{Exchange: "x", Bindings: list[:1]}); err == nil || err.Reason != TooMany {
		t.Errorf("a further queue gets %v", err)
	}
	if err := s.CheckReach(&Bind{Exchange: "x", Bindings: list[1:2]}); err != nil {
		t.Errorf("a repeated bind gets %v", err)
	}
}
