package session

import (
	"context"
	"strings"

	"weida/broker/internal/access"
	"weida/broker/wire"
)

// restoreProducer begins the producer ids of `weida restore`.
const restoreProducer = "restore-"

// checkRestored refuses a stream that would publish or deliver before the cluster's restore has ended. An application
// may use an admin's key, so that role does not exempt it.
func (s *session) checkRestored(ctx context.Context, f wire.Frame) *wire.Error {
	switch f := f.(type) {
	case *wire.OpenProducer:
		if strings.HasPrefix(f.Producer, restoreProducer) && s.IsAdmin() {
			return nil
		}
	case *wire.OpenExchange, *wire.OpenConsumer, *wire.OpenReceive, *wire.OpenReader, *wire.OpenLeases:
	default:
		return nil
	}
	own := s.key == access.MoverKey || s.key == access.ExchangeKey || s.key == s.server.o.Shared
	if own || !s.server.o.Access.Restoring(ctx) {
		return nil
	}
	return &wire.Error{Code: wire.NotReady, Detail: "The cluster is being restored from a backup"}
}
