// Watermill in the restart test. restart_test.go describes the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
)

const topic = "wm-traffic"

func main() {
	config, logger := amqp.NewDurableQueueConfig(os.Getenv("AMQP_URL")), watermill.NewStdLogger(false, false)
	config.Publish.ConfirmDelivery = true
	sub, err := amqp.NewSubscriber(config, logger)
	if err != nil {
		log.Fatal(err)
	}
	in, err := sub.Subscribe(context.Background(), topic)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for m := range in {
			fmt.Println("handled", string(m.Payload))
			m.Ack()
		}
	}()
	pub, err := amqp.NewPublisher(config, logger)
	if err != nil {
		log.Fatal(err)
	}
	for number := 1; ; number++ {
		m := message.NewMessage(watermill.NewUUID(), []byte(strconv.Itoa(number)))
		if err := pub.Publish(topic, m); err != nil {
			log.Printf("send %d: %v", number, err)
			fmt.Println("failed", number)
		} else {
			fmt.Println("sent", number)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
