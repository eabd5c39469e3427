package main

import (
	"context"
	"log"
	"weida/broker"
)

func main() {
	b, err := broker.Embed(context.Background(), broker.Config{Dir: "weida-data"}, "orders")
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()
	r, err := b.Publish(context.Background(), "orders", []byte("hello"))
	if err != nil {
		log.Panic(err)
	}
	log.Println(r.Evidence, "at offset", r.Offset)
}
