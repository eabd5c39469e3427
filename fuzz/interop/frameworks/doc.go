// Package frameworks tests the AMQP 0-9-1 listener with small applications of frameworks, such as task queues and
// service buses. The applications are in testdata. They get the broker's URL in AMQP_URL, and know nothing of weida.
//
// TestWeida and TestRabbitMQ run the same applications. The second shows that they are right. Both are long tests, and
// need what `.ci/install frameworks` installs. With WEIDA_POOLS=1, defaults put the queues into pools.
package frameworks
