package control

import (
	"strings"
	"testing"
)

func sourceTo(queue, exchange, key string) *Mutation {
	return &Mutation{Verb: Apply, Kind: KindConnector, Name: "in", At: 1, Connector: &ConnectorSpec{
		Protocol: "file", Direction: "source", Address: "f", Evidence: "stored:flushed", Loss: "none",
		Queue: queue, Exchange: exchange, RoutingKey: key,
	}}
}

func TestConnectorExchangeIsChecked(t *testing.T) {
	t.Parallel()
	sink := sourceTo("", "x", "")
	sink.Connector.Direction = "sink"
	for m, field := range map[*Mutation]string{
		sourceTo("", "", ""): "queue", sourceTo("q", "x", ""): "exchange", sink: "exchange",
		sourceTo("q", "", "k"): "routingKey", sourceTo("", "x", strings.Repeat("k", 256)): "routingKey",
	} {
		if err := m.Validate(); err == nil || err.Field != "spec."+field {
			t.Errorf("%+v: %v", m.Connector, err)
		}
	}
	var s State
	s.Apply(1, Command{Raise: &Raise{To: WrittenVersion}})
	m := sourceTo("", "x", "")
	for _, err := range []*Error{m.CheckVersion(WrittenVersion), s.Apply(2, Command{Mutation: m}).Err} {
		if err == nil || !strings.Contains(err.Message, "exchanges need cluster version 7") {
			t.Errorf("at version 6: %v", err)
		}
	}
}

func TestConnectorExchangeSurvivesTheLogAndSnapshots(t *testing.T) {
	t.Parallel()
	s := new(State)
	s.Apply(1, Command{Raise: &Raise{To: MaintenanceVersion}})
	for i, m := range []*Mutation{
		sourceTo("", "x", ""), sourceTo("", "x", "k"), sourceTo("", "y", "k"), sourceTo("q", "", ""),
	} {
		c, err := Decode(Command{Mutation: m}.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		res := s.Apply(uint64(i+2), c)
		if s, err = Restore(s.Snapshot()); err != nil || res.Err != nil {
			t.Fatal(err, res.Err)
		}
		got := s.connectors["in"].Spec
		if !res.Changed || got.Exchange != m.Connector.Exchange ||
			got.RoutingKey != m.Connector.RoutingKey || got.Queue != m.Connector.Queue {
			t.Errorf("step %d: stored %+v, changed %v", i, got, res.Changed)
		}
	}
}
