// Package sweep is `bench sweep`, which measures replicated throughput beside other brokers.
//
// All processes run on loopback. The broker weida-written asks for the evidence of JetStream's default.
//
// A JSON body is a page of generated order events, which S2 shrinks 4 to 6 times; the report gives the ratio. Every
// broker gets the same bytes, which are made before the pass. A producer repeats a body after 32 MiB. Rates count the
// original bytes.
//
// The load is steady: each answer allows the next message, which goes to the next queue in turn. The report names each
// broker whose rate differs by more than a fifth between the halves of its passes. With consumers, a message counts
// once it is acknowledged and settled. Producers then pause when they are 2,048 messages ahead of the consumers.
//
// Each run starts a new cluster for each combination of queue count and body size. From 1,000 queues on, the queues of
// JetStream and RabbitMQ take too long to create for that: each of their clusters starts once and makes all its passes
// between two runs of weida. RabbitMQ starts so slowly that it does this at every queue count. Above 10,000 queues,
// each broker makes one pass of at least a minute.
//
// A pass fails unless every message got the requested evidence, and the nodes' own counts of stored and settled
// messages equal the client's. A failure ends the sweep, which still reports what it has measured. JetStream and
// RabbitMQ get a second attempt, and the report then gives the failure. They leave the sweep at the number of queues
// that they do not create within --rival-limit, or at a failure with more than 1,000. The plot has a cross there.
// A rival leaves early if the rate of its last minute would not create the remaining queues in time.
//
// Above 10,000 queues, weida's client opens a producer with an id for each message. The nodes close the replicas of
// unused queues, so each message then opens three replicas and elects their leader.
//
//   - msgs/s, MB/s: the median of the runs.
//   - p50, p99: from the time when a message may be sent to its acknowledgement.
//
// The report explains its other columns. RSS is taken at the end of a pass. /flush includes the flushes for other
// programs. Without volumes, requests and KiB are a third of what all programs write. weida-http has a TLS connection
// for each message in flight, spread over all nodes. It skips the points with consumers or the default window.
// weida-http-batch sends its bodies in Base64. Of weida's clients, only that for Go runs more than 1,000 queues.
// nats-default does not run them. Each compression is combined with each durability.
//
// A node's profile begins after the warm-up, and covers the duration rounded up to whole seconds.
//
// # JetStream
//
// --rival nats builds nats-server and its client from the module in bench/nats, so it must run inside the repository.
// All brokers get their load from the same code.
//
//   - servers: three processes without TLS; raised payload and buffer limits; nats-always adds sync_interval: always.
//   - queue: a work-queue stream in files, with three replicas; nats-always-s2 is nats-always with the stream's
//     compression s2.
//   - producer: asynchronous publishes, sent directly to the stream's leader.
//   - consumer: a durable pull consumer with explicit acknowledgements, connected to its leader.
//
// JetStream compresses a stream's blocks on each server's disk. Its clients and servers still exchange the original
// bytes.
//
// # RabbitMQ
//
// --rival rabbitmq starts three nodes and their own epmd on free loopback ports. WEIDA_RABBITMQ names the prefix of the
// installation. The default is ~/.cache/weida/rabbitmq, where .ci/install brokers installs it.
//
// A quorum queue's confirm gives the evidence that the broker weida asks for.
//
//   - servers: no TLS and no plugins; quorum_queue.commands_soft_limit is 512, so that 256 messages in flight are not
//     throttled; otherwise the defaults, with a raised channel_max.
//   - queue: a quorum queue with three members, purged before each pass; the nodes lead the queues in turn, which
//     rabbitmqctl checks at the start.
//   - producer: amqp091-go; persistent messages with asynchronous confirms, on a channel per queue and a connection to
//     its leader.
//   - consumer: a prefetch of 2,000, on a second connection to the leader; one manual acknowledgement covers all
//     deliveries that have been read.
//   - audit: the queues hold exactly the confirmed messages; with consumers, they are empty after the consumers have
//     closed, and nothing was redelivered.
//
// # TLS between a rival's nodes
//
// weida always encrypts between its nodes. The rivals nats-always-tls, nats-default-tls and rabbitmq-tls do so too,
// with TLS 1.3 and their default ciphers. Both ends verify an ECDSA certificate. The other settings are those of the
// rival without the suffix, so its clients use no TLS.
//
//   - JetStream: a tls block in cluster.
//   - RabbitMQ: Erlang distribution with -proto_dist inet_tls; rabbitmqctl checks the connections at the start.
//
// # weida over AMQP
//
// With --amqp, the broker weida-amqp gets its load from the same amqp091-go program as RabbitMQ, with the same
// connections, channels, prefetch and audit. Its queues have three replicas and are flushed, so a confirm is
// replicated:2:flushed too. The listener has no TLS, and the client logs in with a token. The queues are created
// through the admin API, and weida's own counts are audited as well.
//
// # Another build of weida
//
// A path in --rival runs an earlier release in turns with this one. Its row has the file's name. It runs uncompressed
// queues, and written ones only with --durability written. With --http it gets a second row, NAME-http.
//
//   - ./cmd/weida. Nodes: that binary; --profile skips them. Client: this build's, so only the nodes differ.
//   - ./bench. Nodes: that build's. Client: that build's; JSON bodies are refused.
package sweep
