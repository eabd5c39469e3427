package main

import (
	"context"
	"log"
	"weida/broker/client"
)

func main() {
	ctx := context.Background()
	c, err := client.Connect(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	reader, err := c.Read(ctx, "clicks", client.ReadOptions{Follow: true})
	if err != nil {
		log.Fatal(err)
	}
	for {
		record, err := reader.Next(ctx)
		if err != nil {
			log.Fatal(err) // after a *wire.Gap, the reader could go on
		}
		body, err := record.Bytes()
		if err != nil {
			log.Fatal(err)
		}
		log.Printf("read %d: %s", record.Offset, body)
	}
}
