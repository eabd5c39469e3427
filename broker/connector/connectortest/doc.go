// Package connectortest tests connectors against a real node. It has only tests.
package connectortest
