package httpapi

import (
	"fmt"

	"weida/broker/access"
)

// Need is the permission that a route requires.
type Need int

// The permissions.
const (
	ClusterAdmin      Need = iota // the role admin; a route that declares nothing needs it
	QueueAdmin                    // admin on the queue that the request names
	QueueUser                     // publish, consume or admin on the queue in the path, or the role viewer
	AnyKey                        // any key that the node knows
	QueuePublisher                // publish on the queue in the path
	QueueConsumer                 // consume on the queue in the path
	ClusterViewer                 // the role viewer or admin
	QueueViewer                   // admin on the queue in the path, or the role viewer
	ReadersViewer                 // consume on the queue in the path, or the role viewer
	ExchangeAdmin                 // admin on the exchange that the request names
	ExchangeUser                  // publish, consume or admin on the exchange in the path, or the role viewer
	ExchangePublisher             // publish on the exchange in the path
	ExchangeConsumer              // consume on the exchange in the path
)

// String returns the name of the permission in the OpenAPI description.
func (n Need) String() string {
	return [...]string{
		"cluster-admin", "queue-admin", "queue-user", "any-key", "queue-publisher", "queue-consumer", "cluster-viewer",
		"queue-viewer", "readers-viewer", "exchange-admin", "exchange-user", "exchange-publisher", "exchange-consumer",
	}[n]
}

// Check returns a *Refusal unless who has the permission. queue names the queue or exchange, and is "" while that
// is not known. The result never depends on which resources exist.
func (n Need) Check(who access.Principal, queue string) error {
	lacks := "the role admin"
	switch {
	case who.IsAdmin() || n == AnyKey:
		return nil
	case who.SeesStatus() && (n == ClusterViewer || n == QueueViewer || n == ReadersViewer):
		return nil
	case n == ExchangeAdmin || n == ExchangeUser || n == ExchangePublisher || n == ExchangeConsumer:
		if lacks = n.lackOnExchange(who, queue); lacks == "" {
			return nil
		}
	case n == ClusterViewer:
		lacks = "the role admin or viewer"
	case n == QueueUser:
		if MaySee(who, queue) {
			return nil
		}
		lacks = "a permission on the queue " + Quoted(queue)
	case n == QueuePublisher || n == QueueConsumer || n == ReadersViewer:
		action := access.Publish
		if n != QueuePublisher {
			action = access.Consume
		}
		if who.May(action, queue) {
			return nil
		}
		lacks = "the permission " + string(action) + " on the queue " + Quoted(queue)
	case n == QueueAdmin && queue == "":
		if len(who.Permissions.Admin) > 0 {
			return nil
		}
		lacks = "the permission admin on the queue"
	case n == QueueAdmin || n == QueueViewer:
		if who.May(access.Admin, queue) {
			return nil
		}
		lacks = "the permission admin on the queue " + Quoted(queue)
	}
	return NotAllowed("this request needs %s, which %s does not have", lacks, inSentence(who))
}

// inSentence is who.String with the token's name in quotes. The audit log keeps the form without them.
func inSentence(who access.Principal) string {
	if who.Token == "" {
		return who.String()
	}
	return fmt.Sprintf("client %s (token %q)", who.Name, who.Token)
}

// lackOnExchange returns which permission on an exchange who lacks, or "".
func (n Need) lackOnExchange(who access.Principal, exchange string) string {
	action := access.Admin
	switch {
	case n == ExchangeUser && MaySeeExchange(who, exchange), exchange == "" && len(who.Exchanges.Admin) > 0:
		return ""
	case n == ExchangeUser:
		return "a permission on the exchange " + Quoted(exchange)
	case exchange == "":
		return "the permission admin on the exchange"
	case n == ExchangePublisher:
		action = access.Publish
	case n == ExchangeConsumer:
		action = access.Consume
	}
	if who.MayExchange(action, exchange) {
		return ""
	}
	return "the permission " + string(action) + " on the exchange " + Quoted(exchange)
}

// MaySeeExchange is MaySee for an exchange.
func MaySeeExchange(who access.Principal, exchange string) bool {
	return who.SeesStatus() || who.MayExchange(access.Publish, exchange) || who.MayExchange(access.Consume, exchange) ||
		who.MayExchange(access.Admin, exchange)
}

// MaySee reports whether who may read a queue's spec and status. Any permission on the queue allows that.
func MaySee(who access.Principal, queue string) bool {
	return who.SeesStatus() || who.May(access.Publish, queue) || who.May(access.Consume, queue) ||
		who.May(access.Admin, queue) || who.MayBindByPublish(queue)
}
