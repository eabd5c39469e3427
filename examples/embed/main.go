package main

import (
	"context"
	"errors"
	"log"
	"weida/broker"
)

func main() {
	b, err := broker.Embed(context.Background(), broker.Config{Dir: "weida-data"}, "orders")
	if err != nil {
		log.Fatal(err)
	}
	r, err := b.Publish(context.Background(), "orders", []byte("hello"))
	if err := errors.Join(err, b.Close()); err != nil {
		log.Fatal(err)
	}
	log.Println(r.Evidence, "at offset", r.Offset)
}
