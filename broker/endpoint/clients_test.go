package endpoint_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
)

// A client stops for good when it is turned away, so a node that cannot decide must fail the handshake differently.
func TestUndecidedKeyIsNotTurnedAway(t *testing.T) {
	node, nodeErr := endpoint.NewIdentity("node")
	app, appErr := endpoint.NewIdentity("app")
	if err := errors.Join(nodeErr, appErr); err != nil {
		t.Fatal(err)
	}
	trust := endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{node.Fingerprint(): endpoint.RoleNode})
	for _, undecided := range []error{nil, errors.New("starting")} {
		var reported atomic.Bool
		l, err := endpoint.Listen(endpoint.ListenOptions{
			Addr: "127.0.0.1:0", Identity: node, OnRefused: func(error) { reported.Store(true) },
			Clients: func(context.Context, endpoint.Fingerprint) (bool, error) { return false, undecided },
		})
		if err != nil {
			t.Fatal(err)
		}
		for ended := false; !ended; { // a handshake can time out on a slow machine
			var conn *endpoint.Conn
			conn, err = endpoint.Dial(t.Context(), l.Addr().String(), endpoint.DialOptions{Identity: app, Trust: trust})
			if err == nil {
				_, err = conn.AcceptStream(t.Context())
				conn.Close()
			}
			_, ended = errors.AsType[*quic.TransportError](err)
		}
		final := undecided == nil
		if (&endpoint.UnreachableError{Err: err}).TurnedAway() != final || reported.Load() != final {
			t.Errorf("undecided: %v; the client got %v; reported: %v", undecided, err, reported.Load())
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}
