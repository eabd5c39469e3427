package rig

import (
	"crypto/tls"
	"errors"
	"path/filepath"
	"time"

	"github.com/quic-go/quic-go"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
)

// SetClient applies a client with the key of that name, or deletes it if spec is nil.
func (r *Cluster) SetClient(name, key string, spec *control.ClientSpec) {
	r.T.Helper()
	m := control.Mutation{Verb: control.Delete, Kind: control.KindClient, Name: name}
	if spec != nil {
		m.Verb, m.Client = control.Apply, new(*spec)
		m.Client.Fingerprint = r.Identity(key).Fingerprint().String()
	}
	for again := false; ; again = true {
		res, err := r.Any().Mutate(r.Ctx, m)
		switch {
		case r.Ctx.Err() != nil:
			r.T.Fatal(res.Err, err)
		case err != nil || res.Err != nil && res.Err.Reason == control.Unsafe: // no leader or cluster version yet
		case res.Err == nil || again && res.Err.Reason == control.NotFound:
			return
		default:
			r.T.Fatal(res.Err)
		}
	}
}

// DialAs connects to one node with the key of that name. It returns an error only if the node turns the key away.
func (r *Cluster) DialAs(key string, node int, single bool) (*client.Client, error) {
	o := client.Options{Addrs: []string{r.Configs[node].Listen}, Identity: r.Identity(key), Trust: r.Trust, Single: single}
	for {
		c, err := client.Dial(r.Ctx, o)
		if err == nil {
			r.T.Cleanup(c.Close)
		}
		if err == nil || TurnedAway(err) || r.Ctx.Err() != nil { // a handshake can time out on a slow machine
			return c, err
		}
	}
}

func (r *Cluster) ClientAs(key string, node int, single bool) *client.Client {
	r.T.Helper()
	c, err := r.DialAs(key, node, single)
	r.Check(err)
	return c
}

func Denied(err error) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && e.Code == wire.NotAllowed || TurnedAway(err)
}

// Declaring gives a node an AMQP listener on which guest may declare.
func Declaring(c *broker.Config) {
	c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
}

// DialGuest connects to a node's AMQP listener until the test ends.
func DialGuest(c *inprocess.Cluster, node int) (conn *amqp091.Connection) {
	c.Until("the listener serves", func() bool {
		var err error
		conn, err = amqp091.DialConfig("amqp://guest:guest@"+c.Nodes[node].AMQPAddr().String(),
			amqp091.Config{Dial: virtual.Dial})
		return err == nil
	})
	c.T.Cleanup(func() { _ = conn.Close() }) // a test may have closed it
	return conn
}

// DialQUIC connects to a node with the key of that name, or with none. It returns nil if the handshake is refused.
func (r *Cluster) DialQUIC(node int, key, protocol string) *quic.Conn {
	//nolint:gosec // the test knows whom it dials
	conf := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}}
	if key != "" {
		cert, err := tls.LoadX509KeyPair(filepath.Join(r.Dir, key+".crt"), filepath.Join(r.Dir, key+".key"))
		if err != nil {
			r.T.Error(err)
		}
		conf.Certificates = []tls.Certificate{cert}
	}
	udp, err := socket.ListenUDP(virtual.AnyPort(r.T))
	if err != nil {
		r.T.Error(err)
		return nil
	}
	r.T.Cleanup(func() { _ = udp.Close() }) // nothing waits to be sent
	for {
		conn, err := quic.Dial(r.Ctx, udp, r.Nodes[node].Addr(), conf, &quic.Config{KeepAlivePeriod: time.Second})
		if err == nil {
			r.T.Cleanup(func() { _ = conn.CloseWithError(0, "") })
			return conn
		}
		if TurnedAway(err) || r.Ctx.Err() != nil { // a handshake can time out on a slow machine
			return nil
		}
	}
}

func TurnedAway(err error) bool { return (&endpoint.UnreachableError{Err: err}).TurnedAway() }

// An entrance is one way in which a first frame reaches a node.
type Entrance struct {
	Name   string
	Prefix []wire.Frame
	Open   func() (channel.Stream, error)
}

// Entrances connects with both protocols, and returns their streams, their forwarded streams, and the channels.
func (r *Cluster) Entrances(node int, key string) (list []Entrance) {
	for _, protocol := range []string{endpoint.ALPNMessaging, endpoint.ALPNChannels} {
		conn := r.DialQUIC(node, key, protocol)
		if conn == nil {
			r.T.Fatalf("the key %s was turned away", key)
		}
		open := func() (channel.Stream, error) { return conn.OpenStreamSync(r.Ctx) }
		list = append(list, Entrance{protocol, nil, open}, Entrance{protocol + " SINGLE", []wire.Frame{&wire.Single{}}, open})
	}
	stream, err := list[len(list)-1].Open()
	r.Check(err)
	mux := channel.New(stream, channel.Options{Windows: channel.NewBudget(0)})
	go func() { _ = mux.Run(wire.NewReader(stream)) }() // the channels report the error
	return append(list, Entrance{"channel", nil, func() (channel.Stream, error) { return mux.Open(r.Ctx) }})
}

// ShopChannel opens a channel to the virtual host shop.
func ShopChannel(c *inprocess.Cluster, node int, login string) *amqp091.Channel {
	var conn *amqp091.Connection
	c.Until("the listener serves", func() bool {
		var err error
		conn, err = amqp091.DialConfig("amqp://"+login+"@"+c.Nodes[node].AMQPAddr().String()+"/shop",
			amqp091.Config{Dial: virtual.Dial})
		return err == nil
	})
	c.T.Cleanup(func() { _ = conn.Close() }) // a test may have closed it
	ch, err := conn.Channel()
	c.Check(err)
	return ch
}
