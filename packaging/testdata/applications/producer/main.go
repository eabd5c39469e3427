// Producer publishes the numbers from 1 on to the exchange "events", each until it is confirmed, and prints them then.
package main

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"time"

	"weida/broker/client"
)

func main() {
	ctx := context.Background()
	c, err := client.Connect(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	for n := 1; ; time.Sleep(50 * time.Millisecond) {
		text := strconv.Itoa(n)
		// If the exchange lacked its binding, this message would be confirmed and be in no queue.
		m := client.Message{Bytes: []byte(text), IdempotencyKey: text, AllowUnroutable: true}
		if _, err := c.PublishToExchange(ctx, "events", m); err != nil {
			log.Print(err)
			continue
		}
		fmt.Println(n)
		n++
	}
}
