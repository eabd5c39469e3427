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
	r, err := c.Publish(context.Background(), "demo", []byte("hello"))
	if err != nil {
		log.Fatal(err) // refused, below_request or indeterminate
	}
	log.Println("published:", r.Evidence)
}
