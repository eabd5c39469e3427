package amqp

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/wire/amqp/frame"
)

// amqplib lets connection.close overtake the frames of its channels. It fails if it cannot write those afterwards.
func TestClientClosesItsSocketFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, socket := net.Pipe()
		c := newConnection(new(Server), socket)
		c.input.conn, c.out.socket = socket, socket
		c.in = frame.NewReader(&c.input, frame.MaxSize)
		go func() { c.finish(c.read()) }()

		began, in := time.Now(), frame.NewReader(client, frame.MaxSize)
		if _, err := client.Write(frame.AppendMethod(nil, 0, &frame.ConnectionClose{})); err != nil {
			t.Fatal(err)
		}
		if _, err := in.Next(); err != nil {
			t.Fatal("no close-ok:", err)
		}
		synctest.Wait()
		if _, err := client.Write(frame.AppendMethod(nil, 1, &frame.BasicPublish{})); err != nil {
			t.Error("a frame after close-ok:", err)
		}
		if _, err := in.Next(); !errors.Is(err, io.EOF) || time.Since(began) != closeTimeout {
			t.Errorf("the server's output ended with %v after %v", err, time.Since(began))
		}
	})
}
