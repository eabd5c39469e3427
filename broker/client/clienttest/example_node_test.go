//go:build full

package clienttest_test

import (
	"context"
	"log"

	"weida/broker/brokertest"
	"weida/broker/client"
)

// startNode starts a node with the queue "orders", and connects to it. A real program calls client.Connect.
func startNode(ctx context.Context) (c *client.Client, stop func()) {
	b, err := brokertest.Open(ctx, "orders")
	if err != nil {
		log.Fatal(err)
	}
	return b.Client, func() {
		if err := b.Close(); err != nil {
			log.Print(err)
		}
	}
}
