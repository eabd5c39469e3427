package amqp

import (
	"runtime"
	"strings"

	"weida/broker/wire/amqp/frame"
)

// capabilities are the extensions of the protocol that the server has.
var capabilities = []string{
	"authentication_failure_close", "basic.nack", "connection.blocked", "consumer_cancel_notify",
	"consumer_priorities", "direct_reply_to", "exchange_exchange_bindings", "per_consumer_qos", "publisher_confirms",
}

// properties returns what the server says about itself in connection.start.
func (s *Server) properties() frame.Table {
	var offered frame.Table
	for _, name := range capabilities {
		offered = append(offered, frame.Field{Name: name, Value: frame.Bool(true)})
	}
	return frame.Table{
		{Name: "product", Value: frame.String("weida")},
		{Name: "version", Value: frame.String(s.o.Version)},
		{Name: "platform", Value: frame.String(runtime.Version())},
		{Name: "cluster_name", Value: frame.String(s.o.ClusterID())},
		{Name: "node", Value: frame.String(s.o.Node)},
		{Name: "capabilities", Value: frame.Nested(offered)},
	}
}

// peerProperties is what a client says about itself in connection.start-ok.
type peerProperties struct {
	name         string // that the application gave the connection
	product      string // the library and its version
	takesBlocked bool   // it understands connection.blocked
	takesCancel  bool   // it understands basic.cancel from the server
}

// peerTextMax limits each text that is kept of a client's properties, in bytes.
const peerTextMax = 200

func parsePeerProperties(t frame.Table) peerProperties {
	text := func(name string) string {
		v, _ := t.Get(name)
		s, _ := v.Text()
		return strings.Clone(strings.ToValidUTF8(s[:min(len(s), peerTextMax)], "\uFFFD"))
	}
	v, _ := t.Get("capabilities")
	offered, _ := v.Table()
	has := func(name string) bool {
		v, _ := offered.Get(name)
		set, _ := v.Bool()
		return set
	}
	return peerProperties{
		name: text("connection_name"), product: strings.TrimSpace(text("product") + " " + text("version")),
		takesBlocked: has("connection.blocked"), takesCancel: has("consumer_cancel_notify"),
	}
}
