package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/endpoint/tcp"
	"weida/broker/rabbit/amqp"
	"weida/broker/rabbit/declare"
	"weida/broker/session/exchange"
	"weida/broker/wire/amqp/frame"
)

// AMQPListener configures the port for AMQP 0-9-1. Clients log in with their names and tokens. The port speaks TLS with
// the certificate of Config.HTTPS, if that is set.
type AMQPListener struct {
	// Listen is the TCP address, on any interface. Port 0 takes a free one; "" disables the listener.
	Listen string
	// Declare is "check" or "admin". With "check", the default, a declare succeeds only if the resource exists. With
	// "admin", it may create the resource through the admin API.
	Declare string
	// Plaintext also accepts connections without TLS. A loopback address always does.
	Plaintext bool
	// Guest makes the user guest with the password guest an admin. It needs a loopback address.
	Guest bool
	// TemporaryQueues limits the exclusive, auto-delete, expiring and server-named queues that one client has created
	// through this node. With 0, only the cluster's limit applies.
	TemporaryQueues int
	// TemporaryQueuesPerSecond limits how fast it creates them. 0 is the default of 1,000.
	TemporaryQueuesPerSecond int
	// StopWait is how long a stopping node waits for the acks of open deliveries. 0 is 30 s, which is also the limit.
	StopWait time.Duration
	// DeliveryCount says which of the queues that declares create put x-delivery-count into redeliveries: "always", or
	// "quorum" for those with that type or a delivery limit. The default is "quorum", unless the cluster has been upgraded
	// from version 7.
	DeliveryCount string
	// AutoDelete says when the auto-delete queues that declares create are deleted after an orderly end of their last
	// consumer: "immediate", or "delayed" by five seconds. The default is "immediate", unless the cluster has been
	// upgraded from version 7 or 8.
	AutoDelete string
	// Priorities says which of the queues that declares create have all priorities: "always", or "declared" for those
	// that have priorities in RabbitMQ. The default is "declared", unless the cluster has been upgraded from version 7
	// or 8.
	Priorities string
	// GlobalPrefetch says what a basic.qos without global does to the channel's global count: it is "replaced" or "kept".
	// The default is "replaced", unless the cluster has been upgraded from version 7 or 8.
	GlobalPrefetch string
	// Handover says when the successor of a cancelled single active consumer gets messages: "immediate", or once the
	// deliveries of the cancelled one are "settled". The default is "immediate", unless the cluster has been upgraded from
	// version 7 or 8.
	Handover string
}

// check returns the first mistake. certificate says whether the node has one.
func (a AMQPListener) check(certificate bool) (err error) {
	if a == (AMQPListener{}) {
		return nil
	}
	_, port, malformed := net.SplitHostPort(a.Listen)
	if malformed == nil {
		_, malformed = strconv.ParseUint(port, 10, 16)
	}
	switch {
	case a.Listen == "":
		err = errors.New("amqp.listen is missing: set it to HOST:PORT, such as 127.0.0.1:5672")
	case malformed != nil:
		err = fmt.Errorf("amqp.listen: %.80q is not of the form HOST:PORT, such as 127.0.0.1:5672", a.Listen)
	case a.Declare != "" && a.Declare != "check" && a.Declare != "admin":
		err = fmt.Errorf("amqp.declare: %.80q is neither check nor admin", a.Declare)
	case a.DeliveryCount != "" && a.DeliveryCount != "always" && a.DeliveryCount != "quorum":
		err = fmt.Errorf("amqp.deliveryCount: %.80q is neither always nor quorum", a.DeliveryCount)
	case a.AutoDelete != "" && a.AutoDelete != "immediate" && a.AutoDelete != "delayed":
		err = fmt.Errorf("amqp.autoDelete: %.80q is neither immediate nor delayed", a.AutoDelete)
	case a.Priorities != "" && a.Priorities != "always" && a.Priorities != "declared":
		err = fmt.Errorf("amqp.priorities: %.80q is neither always nor declared", a.Priorities)
	case a.GlobalPrefetch != "" && a.GlobalPrefetch != "replaced" && a.GlobalPrefetch != "kept":
		err = fmt.Errorf("amqp.globalPrefetch: %.80q is neither replaced nor kept", a.GlobalPrefetch)
	case a.Handover != "" && a.Handover != "immediate" && a.Handover != "settled":
		err = fmt.Errorf("amqp.handover: %.80q is neither immediate nor settled", a.Handover)
	case a.TemporaryQueues < 0 || a.TemporaryQueues > control.QueuesMax:
		err = fmt.Errorf("amqp.temporaryQueues: %d is not from 1 to %d", a.TemporaryQueues, control.QueuesMax)
	case a.TemporaryQueuesPerSecond < 0 || a.TemporaryQueuesPerSecond > control.QueuesMax:
		err = fmt.Errorf("amqp.temporaryQueuesPerSecond: %d is not from 1 to %d", a.TemporaryQueuesPerSecond,
			control.QueuesMax)
	case a.StopWait < 0 || a.StopWait > amqp.StopWaitMax:
		err = fmt.Errorf("amqp.stopWait: %v is not from 0s to %v", a.StopWait, amqp.StopWaitMax)
	case a.Guest && !a.loopback():
		err = fmt.Errorf("amqp.guest lets anybody in as an admin, so amqp.listen must be a loopback address, not %.80q",
			a.Listen)
	case !certificate && !a.Plaintext && !a.loopback():
		err = fmt.Errorf("amqp.listen: %.80q is not a loopback address, and the node has no certificate for TLS; set "+
			"`https`, or set amqp.plaintext to send tokens and messages unencrypted", a.Listen)
	default:
		return nil
	}
	return fmt.Errorf("%w; nothing was started", err)
}

func (a AMQPListener) loopback() bool { return isLoopback(a.Listen) }

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // a malformed address has no host
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// listen opens the port. It returns nil if the listener is disabled.
func (a AMQPListener) listen() (l net.Listener, err error) {
	if a.Listen == "" {
		return l, nil
	}
	if l, err = tcp.Listen(a.Listen); err != nil {
		return nil, &endpoint.AddressError{Addr: a.Listen, Err: err}
	}
	if bound, _ := l.Addr().(*net.TCPAddr); a.loopback() && !bound.IP.IsLoopback() {
		return nil, errors.Join(fmt.Errorf("amqp.listen: localhost is %v here, which is not a loopback address; nothing "+
			"was started", bound.IP), l.Close())
	}
	return l, nil
}

// serveAMQP starts the listener on its port, unless that is nil. The node must serve its own clients.
func (n *Node) serveAMQP(port net.Listener, keys *apiKeys) {
	if port == nil {
		return
	}
	a := n.c.AMQP
	o := amqp.Options{
		Plaintext: a.Plaintext || a.loopback(), Guest: a.Guest,
		Node: n.c.Name, Version: n.c.Version.Version, ClusterID: n.clusterID, Log: n.c.Log.With("port", "amqp"),
		Access: n.access, Dial: n.dialAs, Router: n.router,
		AuditDenial: n.ports.handlers.AuditDenial, StopWait: a.StopWait, Memory: n.memory,
		Exclusive: n.cluster.Exclusive, Owner: n.listeners.OwnerState,
		GlobalPrefetch: a.GlobalPrefetch, Handover: a.Handover, Limits: n.limits, Quotas: n.cluster.Quotas,
		TakeBack: n.ops.TakeBack, IsCutOff: n.routers.IsCutOff, DebtMax: n.c.test.DebtMax,
		Login: func(ctx context.Context, from, name, token string) (access.Caller, error) {
			return n.ports.handlers.Login(ctx, keys, from, name, token)
		},
		Declare: n.declareOptions(n.ports.handlers.API(keys)),
	}
	if n.https.source != nil {
		o.TLS = n.https.source.TLS()
		o.TLS.NextProtos = nil
	}
	n.amqp = amqp.Serve(n.newSetUpWait().hold(port), o)
	n.ops.Ports.AMQP.Store(n.amqp)
	n.cluster.Replicas.OnExclusiveLost(n.amqp.ExclusiveLost)
}

// declareOptions connects a declare.Declarer to the node and its admin API.
func (n *Node) declareOptions(admin http.Handler) declare.Options {
	a := n.c.AMQP
	return declare.Options{
		Admin: admin, NodeKey: n.Fingerprint(), MayChange: a.Declare == "admin", Access: n.access,
		Read: n.cluster.Registry.Read, CatchUp: n.cluster.CatchUp,
		Await: func(ctx context.Context, met func(*control.State) bool) bool {
			return n.cluster.Registry.Await(ctx, met) == nil
		},
		Count: n.listeners.CountQueue, Log: n.c.Log.With("port", "amqp"), TemporaryQueues: a.TemporaryQueues,
		TemporaryQueuesPerSecond: a.TemporaryQueuesPerSecond, DeliveryCount: a.DeliveryCount, Priorities: a.Priorities,
		AutoDelete: a.AutoDelete, DeleteAbandoned: n.listeners.DeleteAbandoned, EndIf: n.listeners.EndQueueIf,
	}
}

// amqpOwnerGone reports whether the AMQP connection that a consumer has named as its owner is known to have ended.
func (n *Node) amqpOwnerGone(ctx context.Context, text string) bool {
	owner, valid := amqp.ParseOwner(text)
	if !valid {
		return false
	}
	state := n.listeners.OwnerState(ctx, owner)
	return state == amqp.OwnerGone || state == amqp.OwnerAbsent
}

// amqpOwnerRestarted reports whether such a connection belongs to an earlier start of its node.
func (n *Node) amqpOwnerRestarted(text string) (restarted bool) {
	owner, valid := amqp.ParseOwner(text)
	if self := n.cluster.Exclusive(0); !valid || self.Node == owner.Node { // the registry may not have this start yet
		return valid && self.Incarnation > owner.Incarnation
	}
	n.cluster.Registry.Read(func(s *control.State) {
		node, _ := s.Node(owner.Node)
		restarted = node.Status.Incarnation > owner.Incarnation
	})
	return restarted
}

func (n *Node) clusterID() (id string) {
	n.cluster.Registry.Read(func(s *control.State) { id = s.Cluster().ID })
	return id
}

// AMQPAddr is the address of the AMQP listener, or nil if it is disabled.
func (n *Node) AMQPAddr() net.Addr { return n.amqp.Addr() }

func amqpLimits() []LimitRow {
	const refused, closed = "the connection is refused with 530", "the connection closes with "
	return []LimitRow{
		{"AMQP connections of a node", fmt.Sprint(amqp.ConnectionsMax), refused},
		{"AMQP connections of one client to a node", fmt.Sprint(amqp.ClientConnectionsMax), refused},
		{
			"AMQP connections before their login", fmt.Sprint(amqp.PendingLoginsMax),
			"further ones wait, and replace those that are older than 2 s",
		},
		{"time for an AMQP login", fmt.Sprint(amqp.LoginTimeout.Seconds(), " s"), "the connection ends"},
		{"AMQP channels of a connection", fmt.Sprint(amqp.ChannelsMax), closed + "530"},
		{"AMQP channels of one client on a node", fmt.Sprint(amqp.ClientChannelsMax), closed + "530"},
		{"AMQP virtual host", fmt.Sprint(amqp.VirtualHostMax, " bytes"), refused},
		{"AMQP frame", size(frame.MaxSize), closed + "501"},
		{"AMQP frame before the login", size(amqp.LoginFrameMax), closed + "501"},
		{"values in the tables of an AMQP frame", fmt.Sprint(frame.MaxValues), closed + "502"},
		{"nesting of AMQP tables and arrays", fmt.Sprint(frame.MaxNesting), closed + "502"},
		{"body published over AMQP", size(amqp.BodyMax), "the channel closes with 406"},
		{"unfinished messages of an AMQP connection", size(amqp.PartialBytesMax), closed + "506"},
		{
			"messages in the open transactions of an AMQP connection", size(amqp.TransactionBytesMax),
			"the channel closes with 406",
		},
		{
			"temporary queues of one AMQP client through a node", "none by default",
			"the channel closes with 506",
		},
		{
			"new temporary queues of one AMQP client on a node",
			fmt.Sprint(declare.TemporaryQueuesPerSecondDefault, " a second by default"),
			"declares wait; after 10 s the channel closes with 506",
		},
		{
			"AMQP messages without an outcome, of a connection", size(amqp.ConnectionUnansweredBytesMax),
			"the connection is not read",
		},
		{"replies that wait for a consumer of direct reply-to", size(amqp.WaitingRepliesMax), "further ones are refused"},
		{
			"AMQP readers of history on a node",
			"one for each " + size(amqp.BudgetPerReader) + " of the memory budget; 3/4 of that for one client",
			"the channel closes with 506",
		},
		{"messages fetched ahead for an AMQP connection", size(amqp.ConnectionPrefetchMax), "they stay in their queues"},
		{
			"time for which an AMQP client may stop in a message while others wait for memory",
			fmt.Sprint(amqp.ShortageStall.Seconds(), " s"), closed + "506",
		},
		{"properties of an AMQP message", "one frame", "the channel closes with 406"},
		{
			"AMQP messages of a client that wait on a node for a queue whose leader has not answered for " +
				exchange.SenderStall.String(),
			fmt.Sprintf("%d, with %s", exchange.StalledCopiesMax, size(exchange.StalledBytesMax)), "they are refused",
		},
		{
			"time for a queue to answer any AMQP message", fmt.Sprint(exchange.SenderPatience, "; more for large bodies"),
			"they are refused; one that was sent is indeterminate",
		},
	}
}
