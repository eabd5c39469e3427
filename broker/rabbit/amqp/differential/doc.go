// Package differential runs generated sequences of AMQP methods on weida and on a real RabbitMQ, and compares all that
// a client can see: replies, reply codes, confirms, returns, deliveries with their properties, and what the queues hold
// at the end. It shrinks a sequence that shows a difference. Concurrent scenarios compare what does not depend on
// timing.
//
// The system tier runs a sample with a fixed seed, and the long tier 5,000 sequences and 200 scenarios. WEIDA_SEED
// sets the seed, and WEIDA_BUILT names another weida binary. The tests need the RabbitMQ that `.ci/install rabbitmq`
// installs. With WEIDA_POOLS=1, defaults put weida's queues into pools.
package differential
