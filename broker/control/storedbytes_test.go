package control

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"weida/broker/control/feature"
)

// everyExtension returns a log that uses each extension field of cluster version 8, and a chosen leader.
func everyExtension() []Command {
	queue := func(name string, s QueueSpec) Command {
		return Command{Mutation: &Mutation{Verb: Apply, Kind: KindQueue, Name: name, Queue: &s, At: 1, By: "app"}}
	}
	other := queue("h/all", QueueSpec{
		Compression: CompressionZstd, Deduplication: Deduplication{Keys: 300, Window: Duration(time.Hour)},
		Lifetime: Lifetime{AutoDelete: true, Expires: Duration(time.Minute)}, VirtualHost: "h", OmitDeliveryCount: true,
		IgnoredArguments: "x-queue-mode",
		Delivery: DeliveryPolicy{
			MaxAttempts: 5, DeadLetterExchange: "x", DeadLetterRoutingKey: "k", MaxLength: 7, MaxLengthBytes: 1 << 20,
		},
	})
	all := queue("h/all", *other.Mutation.Queue)
	other.Mutation.By = "other"
	every := []string{"*"}
	rights := &ClientSpec{Consume: every, Admin: every, Exchanges: ExchangePermissions{every, every, []string{"x"}}}
	source := func(name, key string) Command {
		return Command{Mutation: &Mutation{Verb: Apply, Kind: KindConnector, Name: name, At: 1, Connector: &ConnectorSpec{
			Protocol: "file", Direction: "source", Address: "a", Evidence: "e", Loss: "l", Exchange: "x", RoutingKey: key,
		}}}
	}
	const first = GenesisIndex + 7 // the uid of the first queue
	return []Command{
		{Found: &Found{Seeds: []Seed{{"n1", "k1", "a:1", ""}}, At: 1}},
		{Raise: &Raise{To: MaintenanceVersion}},
		{Raise: &Raise{To: 9}},
		{Register: &Register{NodeSpec: NodeSpec{Fingerprint: "k1"}, Disk: "d", Incarnation: 1, At: 1, Zone: new("east")}},
		clientChange("other", rights),
		clientChange("app", rights),
		all,
		other,
		{Place: &Place{
			Kind: KindQueue, UID: first, Generation: 1, Want: []Spot{{Number: 1, Lead: true}}, Reason: MoveChosenLeader,
		}},
		queue("groups", QueueSpec{
			Compression: CompressionS2, OmitDeliveryCount: true, Limits: QueueLimits{GroupMessages: 9},
			Delivery: DeliveryPolicy{GroupConcurrency: 2, DeadLetterExchange: "x", DeadLetterEmptyKey: true},
		}),
		queue("exclusive", QueueSpec{Compression: CompressionNone, Lifetime: Lifetime{Exclusive: Exclusive{"n1", 1, 2}}}),
		{Mutation: &Mutation{Verb: Apply, Kind: KindExchange, Name: "x", At: 1, By: "app", Exchange: &ExchangeSpec{
			Type: ExchangeHeaders, AutoDelete: true, Internal: true, AlternateExchange: "y", IgnoredArguments: "x-a",
		}}},
		bindAs("app", "x", Binding{Queue: "groups", Match: "any", Headers: map[string]string{"a": "1", "b": ""}}),
		source("second", "k"),
		source("first", ""),
		{SetPlacement: &SetPlacement{RepairAfter: new(Duration(time.Hour))}},
	}
}

// The stored bytes of extension fields never change. The file has a line for each command, and then the snapshot.
func TestExtensionBytes(t *testing.T) {
	checkBytes(t, "testdata/extensions.hex", everyExtension(), func(*State) {})
}

func TestPoolBytes(t *testing.T) {
	apply := func(m Mutation) Command {
		m.Verb = Apply
		m.At = 1
		return Command{Mutation: &m}
	}
	checkBytes(t, "testdata/pools.hex", []Command{
		{Found: &Found{Seeds: []Seed{{"n1", "k1", "a:1", ""}}, At: 1}},
		{Raise: &Raise{To: MaintenanceVersion}},
		{Raise: &Raise{To: feature.Pools}},
		apply(Mutation{Kind: KindPool, Name: "p", Pool: &PoolSpec{Replicas: 1, Durability: Written}}),
		apply(Mutation{Kind: KindQueueDefaults, Name: "d", QueueDefaults: &QueueDefaultsSpec{
			Match: "a/*", Pools: []string{"p", "q"},
		}}),
		apply(Mutation{Kind: KindQueue, Name: "b", Queue: &QueueSpec{Pool: "p"}}),
	}, func(s *State) {
		s.noteLostEntries(RecoveryGap)
		s.version = RecoveryGap
	})
}

// checkBytes compares the commands, and the snapshot after those and a further change, with a file.
func checkBytes(t *testing.T, file string, commands []Command, change func(*State)) {
	s, got := &State{version: GenesisIndex}, ""
	for i, c := range commands {
		if res := applyEncoded(s, c); res.Err != nil {
			t.Fatalf("command %d: %v", i, res.Err)
		}
		got += fmt.Sprintf("%x\n", c.Append(nil))
	}
	change(s)
	got += fmt.Sprintf("%x\n", s.Snapshot())
	want, err := os.ReadFile(file)
	if err != nil || got != string(want) {
		t.Fatalf("the bytes differ (%v):\n%s", err, got)
	}
	lines := strings.Fields(got)
	stored, _ := hex.DecodeString(lines[len(lines)-1])
	if back, err := Restore(stored); err != nil || !bytes.Equal(back.Snapshot(), stored) {
		t.Errorf("the snapshot does not survive: %v", err)
	}
}
