package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"weida/bench/internal/runner"
	"weida/fuzz/testbed/rabbitmq"
)

// Product is the program of a broker's nodes.
type Product int

// The products.
const (
	Weida Product = iota
	JetStream
	RabbitMQ
)

// Broker is a product with its settings. It has runner.Nodes nodes.
type Broker struct {
	Name    string
	Product Product

	Bin       string // the binary of weida's nodes; the default is that of the run
	AMQP      bool   // weida gets its load over AMQP, without TLS
	Pooled    bool   // weida has all queues in one pool
	Redo      bool   // weida's nodes have a redo file
	Unflushed bool   // weida and JetStream confirm a message that is only written
	PeerTLS   bool   // a rival has TLS 1.3 between its nodes, as weida always has; its clients use none
	Config    string // further lines for rabbitmq.conf
}

// rivals are the brokers that are not weida.
var rivals = []Broker{
	{Name: "nats-always", Product: JetStream},
	{Name: "nats-default", Product: JetStream, Unflushed: true},
	{Name: "rabbitmq", Product: RabbitMQ},
	{Name: "nats-always-tls", Product: JetStream, PeerTLS: true},
	{Name: "nats-default-tls", Product: JetStream, Unflushed: true, PeerTLS: true},
	{Name: "rabbitmq-tls", Product: RabbitMQ, PeerTLS: true},
}

// WithRivals appends the brokers for the values of --rival. nats stands for nats-always and nats-default. The path of
// a weida binary gives a broker like the first of the list.
func WithRivals(list []Broker, names []string) (_ []Broker, err error) {
	if i := slices.Index(names, "nats"); i >= 0 {
		names = slices.Concat(names[:i], []string{"nats-always", "nats-default"}, names[i+1:])
	}
	for _, name := range names {
		b := list[0]
		if i := slices.IndexFunc(rivals, func(b Broker) bool { return b.Name == name }); i >= 0 {
			b = rivals[i]
		} else if strings.Contains(name, "/") {
			b.Name = filepath.Base(name)
			b.Bin, err = runner.FindProgram(name)
		} else {
			err = errors.New("want a broker that --help names, or the path of a weida binary, such as ./old-weida")
		}
		if b.Product == RabbitMQ {
			_, err = rabbitmq.Find()
		}
		if err == nil && slices.ContainsFunc(list, func(other Broker) bool { return other.Name == b.Name }) {
			err = fmt.Errorf("two brokers would have the name %s", b.Name)
		}
		if err != nil {
			return nil, fmt.Errorf("--rival %s: %w", name, err)
		}
		list = append(list, b)
	}
	return list, nil
}

// Nodes are the running nodes of a broker.
type Nodes struct {
	URLs  []string // by node; nil for weida without AMQP
	weida *Cluster // nil for a rival
	pids  []int
	site  runner.Site
}

// AsNodes returns the cluster as the nodes of a broker.
func (n *Cluster) AsNodes() Nodes {
	return Nodes{URLs: n.URLs, weida: n, pids: n.pids(), site: runner.Site{Dir: n.Dir}}
}

// With calls f while new nodes of the broker run, on new volumes if the flags ask for them.
func (b Broker) With(ctx context.Context, r *runner.Run, volume *runner.VolumeFlags, f func(Nodes) error) error {
	return volume.With(r.Dir, func(site runner.Site) error {
		switch b.Product {
		case JetStream:
			return b.withJetStream(ctx, r, site, f)
		case RabbitMQ:
			return b.withRabbitMQ(ctx, site, f)
		default:
			return b.withWeida(ctx, r, site, f)
		}
	})
}

func (b Broker) withWeida(ctx context.Context, r *runner.Run, site runner.Site, f func(Nodes) error) error {
	spec := Spec{Replicas: runner.Nodes, AMQP: b.AMQP}
	spec.Data = func(node int, name string) string { return site.Data(node, filepath.Join(site.Dir, name)) }
	if b.Redo {
		spec.Settings = map[string]any{"redo": true}
	}
	n, err := start(ctx, cmp.Or(b.Bin, r.Weida), site.Dir, spec)
	if err != nil {
		return err
	}
	nodes := n.AsNodes()
	nodes.site = site
	return errors.Join(f(nodes), n.remove())
}

// withRabbitMQ starts nodes without plugins, and their own epmd. WEIDA_RABBITMQ names the prefix of the installation.
func (b Broker) withRabbitMQ(ctx context.Context, site runner.Site, f func(Nodes) error) (err error) {
	installation, err := rabbitmq.Find()
	if err != nil {
		return err
	}
	o := rabbitmq.Options{
		Dir: site.Dir, Nodes: runner.Nodes, User: "bench", Password: rand.Text(), Config: b.Config, PeerTLS: b.PeerTLS,
		Data: site.Data,
	}
	c, err := installation.New(o)
	if err != nil {
		return err
	}
	defer runner.Children.Add(c.End)()
	defer func() { err = errors.Join(err, c.End()) }()
	if err := c.Start(ctx); err != nil {
		return err
	}
	if b.PeerTLS {
		if err := c.CheckPeerTLS(); err != nil {
			return err
		}
	}
	nodes := Nodes{site: site}
	for _, x := range c.Nodes {
		nodes.URLs = append(nodes.URLs, fmt.Sprintf("amqp://%s:%s@%s", o.User, o.Password, x.Addr))
		nodes.pids = append(nodes.pids, x.Pid())
	}
	return f(nodes)
}
