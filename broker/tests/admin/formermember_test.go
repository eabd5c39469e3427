//go:build full

package admin_test

import (
	"errors"
	"testing"

	"github.com/quic-go/quic-go"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// A node forwards with the rights of any client, so its open connection must end with its membership.
func TestFormerMemberStopsForwarding(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("q", rig.On("n1"))
		r.Change(control.Mutation{
			Verb: control.NodeAdd, Kind: control.KindNode, Name: "n4",
			Node: &control.NodeSpec{Fingerprint: r.Identity("n4").Fingerprint().String(), Address: r.FreeAddr()},
		})
		var conn *quic.Conn
		r.Until("n4 may forward", func() bool {
			if conn = r.DialQUIC(0, "n4", endpoint.ALPNMessaging); conn == nil {
				return false
			}
			s, err := conn.OpenStreamSync(r.Ctx)
			if err != nil {
				return false
			}
			f, err := exchange(s, &wire.Forwarded{Client: r.Key.Fingerprint()}, &wire.OpenPeek{Queue: "q", Count: 1})
			return err == nil && f.Type() == wire.TypePeekEnd
		})
		s, err := conn.OpenStreamSync(r.Ctx)
		r.Check(err)
		open := wire.Append(nil, &wire.Forwarded{Client: r.Key.Fingerprint()})
		if _, err := s.Write(wire.Append(open, &wire.OpenConsumer{Queue: "q", Credit: 1})); err != nil {
			t.Fatal(err)
		}

		r.Change(control.Mutation{Verb: control.NodeRemove, Kind: control.KindNode, Name: "n4"})

		_, err = conn.AcceptStream(r.Ctx)
		const want = quic.ApplicationErrorCode(wire.ForwardBroken)
		if e, ok := errors.AsType[*quic.ApplicationError](err); !ok || e.ErrorCode != want {
			t.Errorf("the connection ended with %v", err)
		}
	})
}
