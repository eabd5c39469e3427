//go:build system

package frameworks

import (
	"crypto/rand"
	"net/url"
	"strings"
	"testing"

	"weida/fuzz/testbed"
	"weida/fuzz/testbed/rabbitmq"
)

// server is one node of weida or RabbitMQ. It keeps its address across restarts.
type server struct {
	*testbed.Process
	url string
}

func amqpURL(login *url.Userinfo, addr string) string {
	return (&url.URL{Scheme: "amqp", User: login, Host: addr, Path: "/"}).String()
}

// launchWeida starts three nodes.
func launchWeida(t *testing.T) *testbed.Cluster {
	bin, err := testbed.Build(t.TempDir())
	must(t, err)
	c := testbed.Launch(t, testbed.Options{Bin: bin, Nodes: 3, AMQP: true})
	if !strings.HasSuffix(t.Name(), streamsTest) { // no stream joins a pool
		c.PoolIfAsked(t)
	}
	return c
}

// startWeida is launchWeida with a client that has all permissions.
func startWeida(t *testing.T) (servers []server) {
	c := launchWeida(t)
	login, err := c.AddAMQPClient(bounded(t))
	must(t, err)
	for _, x := range c.Nodes {
		servers = append(servers, server{x.Process, amqpURL(login, x.AMQP)})
	}
	return servers
}

// startRabbitMQ starts one node.
func startRabbitMQ(t *testing.T) []server {
	installation, err := rabbitmq.Find()
	must(t, err)
	o := rabbitmq.Options{Dir: t.TempDir(), Nodes: 1, User: "amqp", Password: rand.Text()}
	c, err := installation.New(o)
	must(t, err)
	t.Cleanup(func() { must(t, c.End()) })
	must(t, c.Start(t.Context()))
	x := c.Nodes[0]
	return []server{{x.Process, amqpURL(url.UserPassword(o.User, o.Password), x.Addr)}}
}
