package broker_test

import (
	"errors"
	"testing"

	"github.com/quic-go/quic-go"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// A node forwards with the rights of any client, so its open connection must end with its membership.
func TestFormerMemberStopsForwarding(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	r.make("q", control.QueueSpec{Placement: control.PlacementSpec{Nodes: []string{"n1"}}})
	r.change(control.Mutation{
		Verb: control.NodeAdd, Kind: control.KindNode, Name: "n4",
		Node: &control.NodeSpec{Fingerprint: r.identity("n4").Fingerprint().String(), Address: freeAddr(t)},
	})
	var conn *quic.Conn
	r.until("n4 may forward", func() bool {
		if conn = r.dialQUIC(0, "n4", endpoint.ALPNMessaging); conn == nil {
			return false
		}
		s, err := conn.OpenStreamSync(r.ctx)
		if err != nil {
			return false
		}
		f, err := exchange(s, &wire.Forwarded{Client: r.key.Fingerprint()}, &wire.OpenPeek{Queue: "q", Count: 1})
		return err == nil && f.Type() == wire.TypePeekEnd
	})
	s, err := conn.OpenStreamSync(r.ctx)
	if err != nil {
		t.Fatal(err)
	}
	open := wire.Append(nil, &wire.Forwarded{Client: r.key.Fingerprint()})
	if _, err := s.Write(wire.Append(open, &wire.OpenConsumer{Queue: "q", Credit: 1})); err != nil {
		t.Fatal(err)
	}

	r.change(control.Mutation{Verb: control.NodeRemove, Kind: control.KindNode, Name: "n4"})

	_, err = conn.AcceptStream(r.ctx)
	const want = quic.ApplicationErrorCode(wire.ForwardBroken)
	if e, ok := errors.AsType[*quic.ApplicationError](err); !ok || e.ErrorCode != want {
		t.Errorf("the connection ended with %v", err)
	}
}
