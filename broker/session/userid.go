package session

import (
	"fmt"
	"strings"

	"weida/broker/access"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
)

// replayProducer begins the producer ids of `weida replay`.
const replayProducer = "replay-"

// keepsUserIDs reports whether a producer passes on messages whose property user-id has been checked before. The AMQP
// listener checks it by itself, and publishes as the router.
func (s *session) keepsUserIDs(open *wire.OpenProducer) bool {
	return s.isOwn() || s.isRestore(open) || (strings.HasPrefix(open.Producer, replayProducer) && s.IsAdmin())
}

// checkUserID refuses a message that AMQP consumers would get with the user-id of somebody else than the caller.
func (s *session) checkUserID(m *wire.Publish) *wire.Error {
	claimed := properties.UserID(m.Headers)
	if claimed == "" {
		return nil
	}
	if caller, _ := s.server.o.Access.Lookup(s.key); caller.Name == claimed {
		return nil
	}
	return &wire.Error{Code: wire.NotAllowed, Detail: fmt.Sprintf("The message has the AMQP property user-id %s, which "+
		"only the client of that name may set; leave out the header amqp-user-id", quote(claimed))}
}

// isOwn reports whether the caller is a mover, the router or a connector.
func (s *session) isOwn() bool {
	return s.key == access.MoverKey || s.key == access.ExchangeKey || s.key == s.server.o.Shared
}
