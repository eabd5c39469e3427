// Package interop tests the connectors with real weida processes and the other brokers' servers on loopback.
//
// Each broker implements the interface system, and its tests call the scenarios that all brokers share. The tests of
// kfake and JetStream need only Go, and are system tests. The long tier adds RabbitMQ, Apache Kafka, Artemis and kcat,
// which `.ci/install brokers` installs. It also selects the large sizes, and measures rates.
package interop
