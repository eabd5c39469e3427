// amqp091-go with a stream, in the restart test. It goes on after the last offset that it has seen.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	queue = "go.stream"
	pause = 50 * time.Millisecond
)

func main() {
	var next int64
	go keepConnected(func(ch *amqp091.Channel) error {
		deliveries, err := ch.Consume(queue, "", false, false, false, false, amqp091.Table{"x-stream-offset": next})
		if err != nil {
			return err
		}
		for d := range deliveries {
			if d.Headers["x-stream-offset"] != next {
				log.Fatalf("got %v, want the offset %d", d.Headers, next)
			}
			next++
			fmt.Println("handled", string(d.Body))
			err = d.Ack(false)
		}
		if !ch.IsClosed() {
			log.Fatal("the consumer was cancelled")
		}
		return err
	})
	number := 0
	keepConnected(func(ch *amqp091.Channel) error {
		for ; ; time.Sleep(pause) {
			number++
			m := amqp091.Publishing{Body: []byte(strconv.Itoa(number))}
			if confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, m); err != nil || !confirm.Wait() {
				fmt.Println("failed", number)
				return err
			}
			fmt.Println("sent", number)
		}
	})
}

func keepConnected(use func(*amqp091.Channel) error) {
	for ; ; time.Sleep(pause) {
		log.Print("the connection has ended: ", connect(use))
	}
}

func connect(use func(*amqp091.Channel) error) error {
	conn, err := amqp091.Dial(os.Getenv("AMQP_URL"))
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	_, err = ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{
		amqp091.QueueTypeArg: amqp091.QueueTypeStream, amqp091.StreamMaxAgeArg: "1D",
		amqp091.StreamMaxSegmentSizeBytesArg: 500_000,
	})
	if err = errors.Join(err, ch.Confirm(false), ch.Qos(100, 0, false)); err != nil {
		return err
	}
	return use(ch)
}
