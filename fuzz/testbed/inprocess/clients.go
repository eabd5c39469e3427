package inprocess

import (
	"fmt"
	"io"
	"iter"

	"weida/broker/api/adminclient"
	"weida/broker/client"
)

// ClientOptions returns the options of a client with Key that knows the given nodes, or all nodes if none is given.
func (c *Cluster) ClientOptions(nodes ...int) client.Options {
	o := client.Options{Identity: c.Key, Trust: c.Trust}
	for _, i := range nodes {
		o.Addrs = append(o.Addrs, c.Configs[i].Listen)
	}
	if len(nodes) == 0 {
		for _, config := range c.Configs {
			o.Addrs = append(o.Addrs, config.Listen)
		}
	}
	return o
}

// Client dials with ClientOptions.
func (c *Cluster) Client(nodes ...int) *client.Client {
	c.T.Helper()
	return c.Dial(c.ClientOptions(nodes...))
}

// Dial returns a client that is closed when the test ends. It retries, because a handshake can time out on a slow
// machine.
func (c *Cluster) Dial(o client.Options) *client.Client {
	c.T.Helper()
	conn, err := client.Dial(c.Ctx, o)
	for err != nil && c.Ctx.Err() == nil {
		conn, err = client.Dial(c.Ctx, o)
	}
	c.Check(err)
	c.T.Cleanup(conn.Close)
	return conn
}

// Producer opens a producer.
func (c *Cluster) Producer(conn *client.Client, queue string, o client.ProducerOptions) *client.Producer {
	c.T.Helper()
	p, err := conn.Producer(c.Ctx, queue, o)
	c.Check(err)
	return p
}

// Publish publishes a message whose outcome must be OK.
func (c *Cluster) Publish(p *client.Producer, m client.Message) client.Result {
	c.T.Helper()
	res, err := p.Publish(c.Ctx, m)
	if err != nil || res.Outcome != client.OK {
		c.T.Fatalf("the publish of %.40q ended with %+v, %v", m.Bytes, res, err)
	}
	return res
}

// Consumer opens a consumer.
func (c *Cluster) Consumer(conn *client.Client, queue string, o client.ConsumerOptions) *client.Consumer {
	c.T.Helper()
	k, err := conn.Consumer(c.Ctx, queue, o)
	c.Check(err)
	return k
}

// Each yields the deliveries of a consumer, a peek or a receive, which must report no error.
func (c *Cluster) Each(deliveries iter.Seq2[*client.Delivery, error]) iter.Seq[*client.Delivery] {
	return func(yield func(*client.Delivery) bool) {
		c.T.Helper()
		for d, err := range deliveries {
			c.Check(err)
			if !yield(d) {
				return
			}
		}
	}
}

// Body reads the body of a delivery.
func (c *Cluster) Body(d *client.Delivery) []byte {
	c.T.Helper()
	body, err := io.ReadAll(d.Body())
	c.Check(err)
	return body
}

// ContextFile returns the contents of a context file for a client with Key that knows all nodes.
func (c *Cluster) ContextFile() client.ContextFile {
	file := client.ContextFile{Addresses: c.ClientOptions().Addrs, Keys: c.Dir, Name: "client"}
	for key := range c.Trust.All() {
		file.Nodes = append(file.Nodes, key.String())
	}
	return file
}

// Admin returns a client of a running node's loopback admin port. It keeps no connection, so it need not be closed.
func (c *Cluster) Admin(node int) *adminclient.Client {
	return adminclient.Options{NoKeepAlive: true, Timeout: Timeout}.New(fmt.Sprint("http://", c.Nodes[node].AdminAddr()))
}
