package main

import (
	"context"
	"log"
	"weida/broker/client"
)

func main() {
	c, err := client.Connect(context.Background(), "")
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(c.Work(context.Background(), "demo", func(_ context.Context, job client.Job) error {
		log.Printf("received: %s", job.Body)
		return nil // nil accepts the message, and an error releases it
	}))
}
