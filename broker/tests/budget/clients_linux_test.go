//go:build full

package budgettest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

var body = bytes.Repeat([]byte("x"), 256)

func connectNative(c *inprocess.Cluster, node int, consumes bool) func() {
	conn := c.Client(node)
	producer := c.Producer(conn, queue, client.ProducerOptions{Want: wire.Replicated(2, wire.Flushed)})
	publish := func() { c.Publish(producer, client.Message{Bytes: body}) }
	if !consumes {
		return publish
	}
	next, stop := iter.Pull2(c.Consumer(conn, queue, client.ConsumerOptions{}).Deliveries(c.Ctx))
	c.T.Cleanup(stop)
	return func() {
		publish()
		d, err, _ := next()
		c.Check(err)
		c.Body(d)
		c.Check(d.Accept(c.Ctx))
	}
}

func openChannel(c *inprocess.Cluster, node int) *amqp091.Channel {
	conn, err := amqp091.DialConfig("amqp://guest:guest@"+c.Nodes[node].AMQPAddr().String(),
		amqp091.Config{Dial: virtual.Dial})
	c.Check(err)
	c.T.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	c.Check(err)
	return ch
}

func connectAMQP(c *inprocess.Cluster, node int, consumes bool) func() {
	ch := openChannel(c, node)
	c.Check(ch.Confirm(false))
	publish := func() {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{Body: body})
		c.Check(err)
		if !confirm.Wait() {
			c.T.Fatal("the publish got a nack")
		}
	}
	if !consumes {
		return publish
	}
	c.Check(ch.Qos(10, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	c.Check(err)
	return func() {
		publish()
		c.Check((<-deliveries).Ack(false))
	}
}

func connectHTTP(c *inprocess.Cluster, node int, consumes bool) func() {
	web := virtual.HTTP(nil)
	web.Transport.(*http.Transport).DisableKeepAlives = false
	c.T.Cleanup(web.CloseIdleConnections)
	url := fmt.Sprint("http://", c.Nodes[node].AdminAddr(), "/v1/queues/", queue, "/messages")
	post := func(suffix string, content []byte) []byte {
		request, err := http.NewRequestWithContext(c.Ctx, "POST", url+suffix, bytes.NewReader(content))
		c.Check(err)
		request.Header.Set("X-Weida", "1")
		response, err := web.Do(request)
		c.Check(err)
		defer response.Body.Close()
		answer, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != http.StatusOK {
			c.T.Fatalf("%s: %s, %s, %v", request.URL, response.Status, answer, err)
		}
		return answer
	}
	return func() {
		post("?want=replicated:2:flushed", body)
		if consumes {
			var got struct{ Messages []struct{ Receipt string } }
			c.Check(json.Unmarshal(post("/receive?max=1&wait=20s", nil), &got))
			post("/settle", fmt.Appendf(nil, `{"settlements": [{"receipt": %q, "verb": "accept"}]}`, got.Messages[0].Receipt))
		}
	}
}
