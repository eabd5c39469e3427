// Package copies has the rules for the copies of a message that an exchange routes: how a queue recognizes a repeated
// copy, and what the results of all copies add up to. The node, the client and the simulator share them.
package copies

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"weida/broker/wire"
)

// producerPrefix starts the producer ids that are reserved for copies.
const producerPrefix = "weida-exchange/"

// ProducerID returns the producer id of the copies that an exchange makes for a client's id. It is the same on every
// node. Queues store it, so it must never change.
func ProducerID(exchange uint64, client [32]byte, id string) string {
	sum := derive(exchange, client, id)
	if uid, ok := uidAfter(connectorPrefix, id); ok {
		return fmt.Sprintf("%s%d-%x", producerPrefix, uid, sum[:connectorHashBytes])
	}
	return fmt.Sprintf("%s%x", producerPrefix, sum)
}

// SenderID returns the producer id of the copies that one node makes for a client that has no ids of its own, such as
// an AMQP client. It shows the start of the client's name. Queues store it, so it must never change.
func SenderID(node [32]byte, client string) string {
	const nameMax, hashBytes = 22, 10 // they fill an id of wire.IDMax bytes
	return fmt.Sprintf("%samqp-%.*s-%x", producerPrefix, nameMax, client, derive(0, node, client)[:hashBytes])
}

const (
	// connectorPrefix starts the ids of ConnectorID.
	connectorPrefix = "weida-connector/"
	// connectorHashBytes leaves room for any uid in an id of wire.IDMax bytes.
	connectorHashBytes = 13
)

// ConnectorID returns an id with which a connector publishes to an exchange. The producer id of its copies shows the
// connector's uid, so that a queue can remove it with the connector. It must never change either.
func ConnectorID(uid uint64, name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s%d-%x", connectorPrefix, uid, sum[:connectorHashBytes])
}

// ConnectorOf returns the uid of the connector whose copies have a producer id, if there is one.
func ConnectorOf(producerID string) (uid uint64, ok bool) {
	return uidAfter(producerPrefix, producerID)
}

// uidAfter parses an id that has a prefix, a uid and a hyphen.
func uidAfter(prefix, id string) (uint64, bool) {
	rest, prefixed := strings.CutPrefix(id, prefix)
	number, _, cut := strings.Cut(rest, "-")
	if !prefixed || !cut {
		return 0, false
	}
	uid, err := strconv.ParseUint(number, 10, 64)
	return uid, err == nil
}

// IsSenderID reports whether a producer id is one of SenderID.
func IsSenderID(id string) bool { return strings.HasPrefix(id, producerPrefix+"amqp-") }

// IsProducerID reports whether a producer id is reserved for copies.
func IsProducerID(id string) bool { return strings.HasPrefix(id, producerPrefix) }

// Key is ProducerID for an idempotency key.
func Key(exchange uint64, client [32]byte, key string) string {
	return fmt.Sprintf("%x", derive(exchange, client, key))
}

func derive(exchange uint64, client [32]byte, name string) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 128), exchange)
	sum := sha256.Sum256(append(append(b, client[:]...), name...))
	return sum[:20]
}

// Outcome is how a publish to an exchange ended. Its values are those of client.Outcome.
type Outcome string

// The outcomes.
const (
	OK            Outcome = "ok"            // every queue has the message as requested
	BelowRequest  Outcome = "below_request" // every queue has it, and at least one with weaker evidence
	Partial       Outcome = "partial"       // some queues have it, and the others have refused it
	Refused       Outcome = "refused"       // every queue has refused it
	Indeterminate Outcome = "indeterminate" // at least one queue may or may not have it
)

// Combine returns the outcome of a message with these copies. If every queue has the message, the evidence is the
// lowest persistence and the fewest replicas of any copy. Otherwise there is none.
func Combine(copies []wire.Copy) (Outcome, wire.Evidence) {
	outcome, refused := OK, 0
	persistence, replicas := wire.Flushed, uint32(wire.ReplicasMax)
	for i := range copies {
		c := &copies[i]
		switch c.Answer {
		case wire.TypeEvidence:
		case wire.TypeBelow:
			outcome = BelowRequest
		case wire.TypeRefused:
			refused++
		default:
			return Indeterminate, wire.Evidence{}
		}
		persistence = min(persistence, c.Evidence.Persistence)
		replicas = min(replicas, c.Evidence.Replicas)
	}
	switch {
	case refused == len(copies):
		return Refused, wire.Evidence{}
	case refused > 0:
		return Partial, wire.Evidence{}
	case replicas == 0:
		return outcome, wire.Accepted()
	}
	return outcome, wire.Replicated(replicas, persistence)
}
