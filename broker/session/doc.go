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
//  4. The engine calls producer.Evidence on the queue's shard, and outbox.run writes the EVIDENCE frame.
//
// A stream to an exchange is served by exchangeProducer, which leaves the copies to package exchange.
//
// A channel is served like a stream, by session.serveChannels. Unless something has to wait, producer.receiveNow does
// step 3 on the goroutine that reads all channels, and outbox.flush gives the frame to the one that writes them.
//
// A node's side of the client protocol belongs in this folder. The subfolders are exchange (publishes the copies of a
// routed message) and gateway (does the work of the HTTP message routes).
//
// # Credit assigns messages, and a window fetches them
//
// A maximum length and a time to live of 0 drop the messages for which no consumer has credit. So an AMQP consumer
// needs credit for a whole burst, whose bodies may not fit into memory. The leader therefore holds assigned messages
// back by a limit in bytes (broker/session/window.go). A client that simply stopped reading its stream would also delay
// the answers to its settles, and would learn late of a new leader.
//
// # A receive ends in the log
//
// A receive without a lasting stream is a subscription until its first message or the end of its wait. The leader then
// logs its end, and answers when that entry is applied. The answer therefore has every message that was assigned. A
// message that is assigned after its client has left returns at once. If the leader changes before the answer, the
// client withdraws the poll by its token, and what was assigned returns at once too.
//
// # A stopping node answers first
//
// It begins by announcing that it stops, as a bit beside the state of its disk. Its leaders then transfer to other
// nodes, and no node transfers back to it. The queues that it still serves stop their time, because clients can soon
// extend no deadline there. Its HTTP requests and connectors finish next, because they are clients of the node and must
// withdraw what they have fetched. Its streams to exchanges follow, because their copies need the node too.
//
// The node then reads what has arrived on each stream and sends the answers. It then ends the stream with stopping. A
// message without an answer was therefore not stored, and the client reports it as refused. Closing at once would make
// a whole window of publishes indeterminate. The node waits five seconds for a client that reads no answers.
//
// # Queues share a stream through channels
//
// With a stream per queue, every stream costs QUIC a frame, a write and a wake-up for a few messages, and a connection
// holds only 64 streams. Channels put the frames of all queues into one write. A channel has a stream's methods and its
// own window, so producers and consumers have one implementation for both forms. ALPN negotiates channels, because it
// costs no round trip.
//
// The goroutine that reads the stream handles publishes, settles and deliveries itself. A channel's own goroutines wake
// only for work that can wait: a full inbox, a large body, reading a body from disk, or the application's callbacks.
//
// # A forwarding node that is down
//
// A leader in turn probes the connections of a node that forwards, once its link to that node is down. The probe is a
// body stream that is reset at once. If no packet arrives, the leader ends the waiting receives and resets the
// consumers' streams, so that they get no more messages. A consumer with a token then has 15 s to resume. One without a
// token keeps its stream until the idle timeout if it has open deliveries. Other streams stay, so a pause fails no
// publish.
//
// A node never answers WATCH_NODE for its own key. The Go client still sends that to the silent node, because a
// restarted process answers only a packet of more than 42 bytes with a stateless reset. A node that does not know the
// frame answers E1101, and the idle timeout then applies.
package session
