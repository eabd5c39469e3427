package main

import (
	"context"
	"fmt"
	"io"
	"log"

	"weida/broker/client"
	"weida/broker/wire"
)

func main() {
	ctx := context.Background()
	c, err := client.Connect(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	p, err := c.Producer(ctx, "demo", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
	if err != nil {
		log.Print(err)
		return
	}
	r, err := p.Publish(ctx, client.Message{Bytes: []byte("hello from a program")})
	if err != nil {
		log.Print(err) // the message was not sent
		return
	}
	if r.Outcome != client.OK {
		log.Printf("%s: %v", r.Outcome, r.Err) // refused, below_request or indeterminate
		return
	}
	fmt.Printf("published: %v at offset %d\n", r.Evidence, r.Offset)
	if err := p.Close(ctx); err != nil {
		log.Print(err)
		return
	}

	k, err := c.Consumer(ctx, "demo", client.ConsumerOptions{Subscription: "billing", Limit: 1})
	if err != nil {
		log.Print(err)
		return
	}
	defer k.Close()
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			log.Print(err)
			return
		}
		body, err := io.ReadAll(d.Body()) // checked against its digest
		if err != nil {
			log.Print(err)
			return
		}
		fmt.Printf("consumed: %s (offset %d, attempt %d)\n", body, d.Offset, d.Attempt)
		if err := d.Accept(ctx); err != nil {
			log.Print(err)
			return
		}
	}
	if _, err := k.Flush(ctx); err != nil { // after Flush, accepted messages are not redelivered
		log.Print(err)
	}
}
