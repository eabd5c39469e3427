// Package rabbitapi compares weida's management API with RabbitMQ's, and runs RabbitMQ's tools against it. It has only
// tests of the long tier. `.ci/install rabbitapi` installs what they need.
package rabbitapi
