// Package ownconsumer has what the Go client offers only to a consumer in a node's own process.
package ownconsumer

import "context"

// Gate counts the deliveries of type D that a consumer in the node's own process has fetched ahead. The consumer calls
// the methods with its lock held, so they must neither block nor call the consumer.
type Gate[D any] interface {
	// Keep takes the memory for a delivery that has arrived. Whoever takes the delivery from the consumer releases that.
	// If Keep returns false, this delivery and the later ones return to their queue, and the consumer has no credit left.
	Keep(D) bool
	// Drop releases the memory of a delivery that was kept and that nobody will take.
	Drop(D)
	// Window returns how many bytes the queue's leader may send ahead now. It is always or never 0, which is no limit.
	Window() uint64
	// DropsReturned reports whether the queue may drop a message that returns to it.
	DropsReturned() bool
	// Open gives the gate the means to take the deliveries once the consumer is open, and returns how to open it.
	Open(Consumer[D]) Opening
}

// Opening has the fields of wire.OpenConsumer that only a node's own consumer sets.
type Opening struct {
	Credit                  uint64
	Owner                   string
	HandsOver, DelaysLonger bool
}

// Consumer has the methods that only the gate of a consumer may call.
type Consumer[D any] interface {
	// Push calls deliver for each delivery in order, on a goroutine that exists only while there is work. After the last
	// one, it calls end with the consumer's error or nil. end must not block.
	//
	// The deliveries end with ctx, but an idle consumer does not watch it. The result calls cancel and tells the consumer.
	Push(ctx context.Context, cancel func(), deliver func(D), end func(error)) (stop func())
	// AllowKeeping sets the credit. If that falls, the messages that are assigned still arrive.
	AllowKeeping(total uint64)
	// Kept reports whether the current delivery is one of those.
	Kept() bool
	// Finish ends the credit for good. The assigned messages still arrive, and the consumer goes on counting as one. It
	// reports false if the stream cannot do that.
	Finish() bool
}
