//go:build full

package amqptest

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/testhook"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// rig is a cluster whose nodes have the listener, with guest and `declare: admin`, and the loopback admin port.
type rig struct{ *inprocess.Cluster }

// start starts a cluster for one test.
func start(t testing.TB, nodes int, options ...inprocess.Option) rig {
	t.Helper()
	listen := func(c *broker.Config) {
		c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
		if nodes == 1 {
			inprocess.Seedless(c)
		}
	}
	r := rig{inprocess.Start(t, nodes, append([]inprocess.Option{listen, inprocess.AdminPort}, options...)...)}
	for i := range r.Nodes {
		r.Until("the listener serves", func() bool {
			conn, err := dial(r.url(i), amqp091.Config{})
			return err == nil && conn.Close() == nil
		})
	}
	return r
}

var uniqueCount atomic.Int64

// unique returns a name that no other test uses.
func unique(name string) string { return fmt.Sprint(name, "-", uniqueCount.Add(1)) }

// addr returns the address of a node's listener. It changes when the node restarts.
func (r rig) addr(node int) string { return r.Nodes[node].AMQPAddr().String() }

// url returns the URL with which guest logs in at a node.
func (r rig) url(node int) string { return "amqp://guest:guest@" + r.addr(node) + "/" }

// addClient creates or replaces a client with a token, and returns the URL with which it logs in at a node.
func (r rig) addClient(node int, name string, spec control.ClientSpec) string {
	r.T.Helper()
	spec.Fingerprint = r.Identity(name).Fingerprint().String()
	spec.Tokens = []control.Token{{Name: "t1", Hash: control.HashToken(tokenOf(name))}}
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: name, Client: &spec})
	version := r.Any().Registry().Version
	r.Until("the node has the client", func() bool { return r.Nodes[node].Registry().Version >= version })
	return "amqp://" + name + ":" + tokenOf(name) + "@" + r.addr(node) + "/"
}

func tokenOf(client string) string { return "token-of-" + client }

// dial is amqp091.DialConfig for the simulated network.
func dial(url string, config amqp091.Config) (*amqp091.Connection, error) {
	config.Dial = virtual.Dial
	return amqp091.DialConfig(url, config)
}

// connect connects as guest until the test ends.
func (r rig) connect(node int) *amqp091.Connection {
	r.T.Helper()
	return r.connectTo(r.url(node))
}

// connectTo connects until the test ends. It turns heartbeats down.
func (r rig) connectTo(url string) *amqp091.Connection {
	r.T.Helper()
	conn, err := dial(url, amqp091.Config{Heartbeat: inprocess.Timeout})
	r.Check(err)
	r.T.Cleanup(func() { conn.Close() })
	return conn
}

// channel opens a channel.
func (r rig) channel(conn *amqp091.Connection) *amqp091.Channel {
	r.T.Helper()
	ch, err := conn.Channel()
	r.Check(err)
	return ch
}

// wantException fails the test unless an error is an exception with the reply code, whose text has a part.
func (r rig) wantException(err error, code int, part string) {
	r.T.Helper()
	e, ok := errors.AsType[*amqp091.Error](err)
	if !ok || e == nil || e.Code != code || !strings.Contains(e.Reason, part) {
		r.T.Fatalf("got %v, want the exception %d with %q", err, code, part)
	}
}

// receive returns the next value of a Go channel. It fails the test if that is closed.
func receive[T any](r rig, values <-chan T) (v T) {
	r.T.Helper()
	select {
	case got, open := <-values:
		if open {
			return got
		}
		r.T.Fatalf("the Go channel of %T is closed", v)
	case <-r.Ctx.Done():
		r.T.Fatalf("timeout while waiting for a %T", v)
	}
	return v
}

// smallDebt is used up by a few messages. It is more than the reserve of a small quota.
const smallDebt = 256 << 10

func withSmallDebt(c *broker.Config) { testhook.Of(c).DebtMax = smallDebt }
