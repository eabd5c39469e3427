package amqp

import (
	"context"
	"testing"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire/amqp/frame"
)

func wantLimitError(t *testing.T, err error) {
	t.Helper()
	if err == nil || exceptionOf(err).Code != frame.NotAllowed {
		t.Errorf("beyond the limit: got %v, want 530", err)
	}
}

func TestNodeLimitsItsConnections(t *testing.T) {
	s := &Server{connections: make(map[*connection]struct{})}
	for i := range ConnectionsMax {
		if err := s.add(new(connection)); err != nil {
			t.Fatalf("connection %d: %v", i+1, err)
		}
	}
	wantLimitError(t, s.add(new(connection)))
	s.remove(s.openConnections()[0])
	if err := s.add(new(connection)); err != nil {
		t.Errorf("after a connection has closed: %v", err)
	}
}

func TestClientAtItsConnectionLimitKeepsNoOtherOut(t *testing.T) {
	all := accounts{dial: func(context.Context, endpoint.Fingerprint) (*client.Client, error) {
		return new(client.Client), nil
	}}
	acquire := func(key endpoint.Fingerprint) error {
		_, err := all.acquire(t.Context(), key)
		return err
	}
	busy, other := endpoint.Fingerprint{1}, endpoint.Fingerprint{2}
	for i := range ClientConnectionsMax {
		if err := acquire(busy); err != nil {
			t.Fatalf("connection %d: %v", i+1, err)
		}
	}
	wantLimitError(t, acquire(busy))
	if err := acquire(other); err != nil {
		t.Errorf("another client: %v", err)
	}
	all.release(all.byKey[busy])
	if err := acquire(busy); err != nil {
		t.Errorf("after a connection has closed: %v", err)
	}
}
