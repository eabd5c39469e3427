// Package session owns a node's client connections and their streams: producers, consumers, leases, peeks and
// management requests. It translates frames into calls of package engine, redirects or forwards a stream whose queue
// has another leader, checks permissions, and limits what each client key may use.
//
// A [Server] accepts the connections. It reaches the rest of the node only through its [Options].
//
// A publish takes this path:
//
//  1. session.stream reads the stream's first frame, and session.produce opens the producer.
//  2. locator.find returns the queue if this node leads it, and otherwise a redirect.
//  3. producer.read gathers PUBLISH frames into a batch, and producer.propose hands it to the engine.
//  4. The engine calls producer.Evidence on the queue's shard, which adds the EVIDENCE frame to the outbox.
//  5. The engine calls producer.Flush, and outbox.drain writes the frames on a goroutine of its own.
//
// A stream to an exchange is served by exchangeProducer, which leaves the copies to package exchange.
//
// A channel is served like a stream, by session.serveChannels. Unless something has to wait, producer.receiveNow does
// step 3 on the goroutine that reads all channels, and outbox.flush gives the frame to the one that writes them.
//
// A node's side of the client protocol belongs in this folder. The subfolders are exchange (publishes the copies of a
// routed message) and gateway (does the work of the HTTP message routes).
package session
