package rabbitapi

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
)

// allPages reads a list of the admin API. complete is false if a node did not answer.
func allPages[T any](ctx context.Context, read func(_ context.Context, _, after string) (*status.AMQPList[T], error)) (
	all status.AMQPList[T], complete bool, _ error,
) {
	for complete = true; ; {
		page, err := read(ctx, "", all.Next)
		if err != nil {
			return all, false, passOn(err)
		}
		all.Items, all.Nodes, all.Next = append(all.Items, page.Items...), page.Nodes, page.Next
		complete = complete && !slices.ContainsFunc(page.Nodes, func(n status.AMQPNode) bool { return n.Why != "" })
		if all.Next == "" {
			return all, complete, nil
		}
	}
}

type connection struct {
	Name        string `json:"name"`
	GivenName   string `json:"user_provided_name,omitzero"`
	Node        string `json:"node"`
	Host        string `json:"vhost"`
	User        string `json:"user"`
	State       string `json:"state"`
	Type        string `json:"type"`
	Protocol    string `json:"protocol"`
	TLS         bool   `json:"ssl"`
	Channels    int    `json:"channels"`
	Heartbeat   int    `json:"timeout"`
	ConnectedAt int64  `json:"connected_at"` // milliseconds since 1970
	PeerHost    string `json:"peer_host"`
	PeerPort    int    `json:"peer_port"`
	Port        int    `json:"port"`
	Properties  struct {
		Name    string `json:"connection_name,omitzero"`
		Product string `json:"product,omitzero"`
	} `json:"client_properties"`

	id             connectionID
	channelNumbers []uint16
}

type connectionID struct {
	node   string
	number uint64
}

func splitAddress(address string) (host string, port int) {
	host, text, _ := net.SplitHostPort(address) // both are empty after an error
	port, _ = strconv.Atoi(text)
	return host, port
}

// visibleConnections returns the connections that the caller may see in the request's virtual host, or in all.
func (r *request) visibleConnections() (list []connection, complete bool, _ error) {
	all, complete, err := allPages(r.ctx, r.admin().AMQPConnections)
	ports := make(map[string]int)
	for _, n := range all.Nodes {
		_, ports[n.Node] = splitAddress(n.Listen)
	}
	for _, c := range all.Items {
		if r.host != "" && c.VirtualHost != rabbitspec.HostOf(r.prefix) {
			continue
		}
		out := connection{
			Name: c.From + " -> " + c.Node, GivenName: c.Name, Node: c.Node, Host: c.VirtualHost, User: c.Client,
			State: "running", Type: "network", Protocol: "AMQP 0-9-1", TLS: c.TLS, Channels: c.Channels,
			Heartbeat: c.Heartbeat, ConnectedAt: (time.Now().Unix() - c.AgeSeconds) * 1000, Port: ports[c.Node],
			id: connectionID{c.Node, c.ID}, channelNumbers: c.ChannelNumbers,
		}
		out.PeerHost, out.PeerPort = splitAddress(c.From)
		out.Properties.Name, out.Properties.Product = c.Name, c.Product
		list = append(list, out)
	}
	return list, complete, err
}

func (r *request) connections() error {
	list, _, err := r.visibleConnections()
	if err != nil {
		return err
	}
	return writeItems(r, list, func(c connection) string { return c.Name })
}

// findConnection returns the connection in the path.
func (r *request) findConnection() (*connection, error) {
	list, complete, err := r.visibleConnections()
	switch i := slices.IndexFunc(list, func(c connection) bool { return c.Name == r.name }); {
	case err != nil:
		return nil, err
	case i >= 0:
		return &list[i], nil
	case !complete:
		return nil, unavailable("the nodes that answer do not have the connection, and one does not answer")
	}
	return nil, notFound("connection", r.name)
}

func (r *request) connection() error {
	c, err := r.findConnection()
	if err != nil {
		return err
	}
	return write(r, c)
}

func (r *request) closeConnection() error {
	c, err := r.findConnection()
	if err != nil {
		return err
	}
	if err := r.close(c); err != nil {
		return passOn(err)
	}
	r.w.WriteHeader(http.StatusNoContent)
	return nil
}

// close closes a connection on behalf of the caller. An error is that of the admin API.
func (r *request) close(c *connection) error {
	ref := status.AMQPConnection{Node: c.id.node, ID: c.id.number}.Ref()
	closing := status.CloseConnectionRequest{Name: ref, Reason: r.call.Header.Get("X-Reason")}
	_, err := r.admin().CloseConnection(r.ctx, closing, false)
	return err
}

type consumer struct {
	Tag       string   `json:"consumer_tag"`
	Queue     place    `json:"queue"`
	Acks      bool     `json:"ack_required"`
	Prefetch  int      `json:"prefetch_count"`
	Active    bool     `json:"active"`
	Exclusive bool     `json:"exclusive"`
	TimeoutMS int64    `json:"consumer_timeout"` // 0 is none
	Arguments struct{} `json:"arguments"`
	// Channel lacks the fields of a connection that the caller may not see.
	Channel struct {
		Name       string `json:"name,omitzero"`
		Number     uint16 `json:"number"`
		Node       string `json:"node"`
		User       string `json:"user"`
		Connection string `json:"connection_name,omitzero"`
		PeerHost   string `json:"peer_host,omitzero"`
		PeerPort   int    `json:"peer_port,omitzero"`
	} `json:"channel_details"`
}

// activeConsumers returns the single active consumers of the queues that some consumers use, by the queue's name.
func (r *request) activeConsumers(consumers []status.AMQPConsumer) map[string]status.ActiveConsumer {
	active := make(map[string]status.ActiveConsumer)
	var queues []*control.Queue
	for i := range consumers {
		name := consumers[i].Queue
		_, listed := active[name]
		if q := r.storedQueue(name); !listed && q != nil && q.Spec.Delivery.SingleActiveConsumer {
			active[name] = status.ActiveConsumer{}
			queues = append(queues, q)
		}
	}
	readings := make([]reading, len(queues))
	r.meter.count(r.ctx, queues, readings, false)
	for i, reading := range readings {
		if reading.now != nil && reading.now.Active != nil {
			active[queues[i].Metadata.Name] = *reading.now.Active
		}
	}
	return active
}

func (r *request) consumers() error {
	all, _, err := allPages(r.ctx, r.admin().AMQPConsumers)
	if err != nil {
		return err
	}
	connections, _, err := r.visibleConnections()
	if err != nil {
		return err
	}
	byID := make(map[connectionID]*connection, len(connections))
	for i := range connections {
		byID[connections[i].id] = &connections[i]
	}
	active := r.activeConsumers(all.Items)
	var list []consumer
	for _, k := range all.Items {
		var spec control.QueueSpec
		if q := r.storedQueue(k.Queue); q != nil {
			spec = q.Spec
		}
		queue, inside := r.locate(k.Queue, spec.VirtualHost)
		if !inside || strings.HasPrefix(k.Queue, "amq.rabbitmq.reply-to") { // direct reply-to is no queue
			continue
		}
		out := consumer{Tag: k.Tag, Queue: queue, Acks: !k.NoAck, Prefetch: k.Prefetch, Exclusive: k.Exclusive}
		out.Active = !spec.Delivery.SingleActiveConsumer || active[k.Queue].Is(&k)
		out.TimeoutMS = time.Duration(spec.Delivery.AckTimeout).Milliseconds()
		ch := &out.Channel
		ch.Number, ch.Node, ch.User = k.Channel, k.Node, k.Client
		if c := byID[connectionID{k.Node, k.Connection}]; c != nil {
			ch.Name, ch.Connection = c.channelName(k.Channel), c.Name
			ch.PeerHost, ch.PeerPort = c.PeerHost, c.PeerPort
		}
		list = append(list, out)
	}
	return writeItems(r, list, func(k consumer) string { return k.Tag })
}
