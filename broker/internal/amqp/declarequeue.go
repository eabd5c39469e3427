package amqp

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/cluster/feature"
)

const (
	// replicasDefault is the number of replicas of a new queue, if the cluster has that many nodes.
	replicasDefault = 3
	// countTimeout is how long a method waits for the queue's leader, unless it depends on the counts.
	countTimeout = 3 * time.Second
	// deletionWait is how long a declare waits for a name whose queue is being deleted.
	deletionWait = 15 * time.Second
)

func (dec *declaring) queueDeclare(m *frame.QueueDeclare) error {
	ctx, cancel := dec.beginDeclare()
	defer cancel()
	if m.Queue == replyToName || strings.HasPrefix(m.Queue, replyAddressPrefix) {
		return dec.declareReplyTo(ctx, m)
	}
	declare := dec.declareQueue
	if m.Passive {
		declare = dec.inspectQueue
	}
	name, counts, err := declare(ctx, m)
	if err != nil {
		return err
	}
	dec.lastQueue = dec.conn.localName(name)
	return dec.reply(m.NoWait, &frame.QueueDeclareOk{
		Queue: dec.lastQueue, MessageCount: count32(counts.Ready), ConsumerCount: count32(counts.Consumers),
	})
}

// declareReplyTo creates nothing. With an address, it tells a responder whether the requester still waits.
func (dec *declaring) declareReplyTo(ctx context.Context, m *frame.QueueDeclare) error {
	if to, isAddress := parseReplyAddress(m.Queue); isAddress {
		if waits, err := dec.conn.server.requesterWaits(ctx, to); !waits {
			return cmp.Or[error](err, frame.ChannelError(frame.NotFound, "the reply address has no consumer"))
		}
	}
	return dec.reply(m.NoWait, &frame.QueueDeclareOk{Queue: m.Queue, ConsumerCount: 1})
}

func count32(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }

// inspectQueue serves a passive declare, of which only the name counts.
func (dec *declaring) inspectQueue(ctx context.Context, m *frame.QueueDeclare) (string, QueueCounts, error) {
	q, err := dec.resolveQueue(m.Queue)
	if err != nil {
		return "", QueueCounts{}, err
	}
	counts, err := dec.conn.server.useQueue(ctx, &q)
	if errors.Is(err, errEnding) {
		err = notFound("queue", q.Metadata.Name)
	}
	return q.Metadata.Name, counts, err
}

// declareQueue returns once a queue that matches takes messages.
func (dec *declaring) declareQueue(ctx context.Context, m *frame.QueueDeclare) (name string, n QueueCounts, _ error) {
	c := dec.conn
	r, err := newQueueRequest(m, c.prefix)
	if err != nil {
		return "", n, err
	}
	if m.Queue == "" {
		if !c.server.o.DeclareAdmin {
			return "", n, needsDeclareAdmin("a queue that the server names")
		}
		name = c.serverName()
		_, err = c.createQueue(ctx, name, r, true)
		return name, n, err
	}
	name = c.prefix + m.Queue
	if err := c.maySee(ctx, control.KindQueue, name); err != nil {
		return "", n, err
	}
	err = untilDecided(func() (err error) {
		n, err = c.ensureQueue(ctx, name, r)
		return err
	})
	return name, n, err
}

// ensureQueue compares a request with the queue of a name, or creates that queue.
func (c *connection) ensureQueue(ctx context.Context, name string, r *queueRequest) (n QueueCounts, err error) {
	s := c.server
	q, exists := s.readQueue(name)
	switch {
	case !exists && strings.HasPrefix(name, c.prefix+reservedPrefix):
		return n, reservedName("queue", name)
	case !exists:
		_, err := c.createQueue(ctx, name, r, r.isTemporary())
		return n, err
	case isDeleting(&q):
		return n, s.awaitFreeName(ctx, &q)
	case c.isLockedOut(&q):
		return n, c.awaitUnlocked(ctx, &q)
	case q.Spec.IsExclusive() != r.exclusive:
		return n, frame.ChannelError(frame.ResourceLocked, "the queue %.160q has exclusive=%t, and the declare says %t",
			name, q.Spec.IsExclusive(), r.exclusive)
	}
	if err := r.compare(&q); err != nil {
		return n, err
	}
	if r.spec.Delivery.KeepsDeadLetters() {
		c.recordSetter(ctx, q.Metadata.UID)
	}
	if n, err = s.useQueue(ctx, &q); errors.Is(err, errEnding) {
		return n, s.awaitFreeName(ctx, &q)
	}
	return n, err
}

// createQueue returns once the new queue takes messages. A limited one counts against the client's temporary queues.
func (c *connection) createQueue(ctx context.Context, name string, r *queueRequest, limited bool) (
	q control.Queue, err error,
) {
	s, spec := c.server, r.spec
	if r.exclusive {
		spec.Replicas, spec.Lifetime.Exclusive = 1, c.owner()
	} else {
		spec.Replicas = s.replicasFor(spec.Replicas)
	}
	spec.OmitDeliveryCount = !r.asksForDeliveryCount() && s.omitsDeliveryCount()
	spec.IgnoredArguments = s.describeIgnored(r.ignored)
	if err := c.completeDeadLetters(&spec); err != nil {
		return q, err
	}
	if err := invalid(control.ValidateQueue(name, spec)); err != nil {
		return q, err
	}
	if !s.o.DeclareAdmin {
		return q, c.refuseQueue(ctx, name, &spec)
	}
	var uid uint64
	if limited {
		finish, err := c.reserveTemporary(ctx, r.exclusive)
		if err != nil {
			return q, err
		}
		defer func() { finish(uid) }()
	}
	if uid, err = c.admin().create(ctx, adminclient.NewManifest(control.KindQueue, name, spec)); err != nil {
		return q, err
	}
	if q, err = s.awaitReady(ctx, uid); errors.Is(err, errEnding) {
		q.Metadata.Name, err = name, nil // it was created, and has a very short life
	}
	return q, err
}

// completeDeadLetters records the virtual host of a queue that keeps dead letters, as their routing keys depend on it.
func (c *connection) completeDeadLetters(spec *control.QueueSpec) error {
	var version uint32
	c.server.o.Read(func(state *control.State) { version = state.ClusterVersion() })
	_, byKey := spec.Delivery.DefaultExchangePrefix()
	switch {
	case version >= feature.RoutedDeadLetters && spec.Delivery.KeepsDeadLetters():
		spec.VirtualHost = cmp.Or(strings.TrimSuffix(c.prefix, "/"), "/")
	case byKey:
		return mismatch("below cluster version %d, the default exchange needs the name of a queue in %s",
			feature.RoutedDeadLetters, argDeadLetterKey)
	}
	return nil
}

// omitsDeliveryCount reports whether a new queue omits x-delivery-count unless its declare asks for it.
func (s *Server) omitsDeliveryCount() (omits bool) {
	setting := s.o.Declare.DeliveryCount
	s.o.Read(func(state *control.State) {
		omits = state.ClusterVersion() >= feature.OmitDeliveryCount &&
			(setting == "quorum" || setting == "" && !state.UpgradedFromVersion7())
	})
	return omits
}

// refuseQueue answers the declare of a missing queue on a listener that creates none.
func (c *connection) refuseQueue(ctx context.Context, name string, spec *control.QueueSpec) error {
	if spec.IsExclusive() {
		return needsDeclareAdmin("an exclusive queue")
	}
	find := func(state *control.State) bool { _, ok := state.Queue(name); return ok }
	if found, _ := c.server.exists(ctx, find); found { // the command helps also if its absence is not certain
		return errOvertaken
	}
	return c.refuseWithCommand("the queue does not exist", createQueueCommand(name, spec))
}

// replicasFor returns the replicas of a new queue: those wanted or the default, as far as the cluster has nodes. A
// cluster of two nodes tolerates no failure, so it gives one.
func (s *Server) replicasFor(wanted int) int {
	nodes := 0
	s.o.Read(func(state *control.State) {
		for _, n := range state.Nodes() {
			if n.Metadata.DeletionTimestamp == 0 && (n.Counts() || n.Status.Voter) {
				nodes++
			}
		}
	})
	if n := min(cmp.Or(wanted, replicasDefault), nodes); n > 2 {
		return n
	}
	return 1
}

func (s *Server) readQueue(name string) (q control.Queue, exists bool) {
	s.o.Read(func(state *control.State) { q, exists = state.Queue(name) })
	return q, exists
}

func isDeleting(q *control.Queue) bool { return q.Metadata.DeletionTimestamp != 0 }

// errEnding says that a queue's deletion is decided.
var errEnding = errors.New("the queue is being deleted")

// awaitReady returns the queue with a uid once it has been opened. The error is errEnding or an exception.
func (s *Server) awaitReady(ctx context.Context, uid uint64) (q control.Queue, _ error) {
	var exists bool
	ready := s.awaitRegistry(ctx, func(state *control.State) bool {
		q, exists = state.QueueOf(uid)
		return !exists || isDeleting(&q) || q.Status.ObservedGeneration > 0
	})
	if !exists || isDeleting(&q) {
		return q, errEnding
	}
	if ready {
		return q, nil
	}
	why := "no node has opened it"
	for _, condition := range q.Status.Conditions {
		why = condition.Message
	}
	return q, unavailable("the queue %.60q exists and is not ready: %.130s", q.Metadata.Name, why)
}

// useQueue keeps a temporary queue, and returns a queue's counts. It does not fail for lack of a leader, because a
// publish waits for one too. The error is errEnding or an exception.
func (s *Server) useQueue(ctx context.Context, q *control.Queue) (QueueCounts, error) {
	if _, err := s.awaitReady(ctx, q.Metadata.UID); err != nil {
		return QueueCounts{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	counts, err := s.o.Declare.Count(ctx, q, true)
	if adminclient.HasCode(err, wire.QueueClosing, wire.NoSuchResource) {
		return counts, errEnding
	}
	return counts, nil
}

// awaitFreeName waits for the end of a queue's deletion, and then returns errOvertaken.
func (s *Server) awaitFreeName(ctx context.Context, q *control.Queue) error {
	ctx, cancel := context.WithTimeout(ctx, deletionWait)
	defer cancel()
	if s.awaitRegistry(ctx, func(state *control.State) bool { _, ok := state.QueueOf(q.Metadata.UID); return !ok }) {
		return errOvertaken
	}
	return unavailable("the queue %.160q is being deleted, and its name is not free yet", q.Metadata.Name)
}

// queueName returns the full name of the queue that a method names.
func (dec *declaring) queueName(name string) (string, error) {
	if name = cmp.Or(name, dec.lastQueue); name == "" {
		return "", frame.ChannelError(frame.NotFound, "the queue's name is empty, and the channel has declared no queue")
	}
	return dec.conn.prefix + name, nil
}

// findQueue returns the queue that a method names, or false if there is none. It returns an exception if the client
// may not know of it, or if it belongs to another connection.
func (dec *declaring) findQueue(ctx context.Context, name string) (q control.Queue, found bool, err error) {
	c := dec.conn
	if name, err = dec.queueName(name); err != nil {
		return q, false, err
	}
	if err := c.maySee(ctx, control.KindQueue, name); err != nil {
		return q, false, err
	}
	found, err = c.server.exists(ctx, func(state *control.State) (ok bool) {
		q, ok = state.Queue(name)
		return ok && !isDeleting(&q)
	})
	q.Metadata.Name = name
	if found && c.isLockedOut(&q) {
		err = locked(&q)
	}
	return q, found, err
}

// resolveQueue is findQueue for a method that needs the queue.
func (dec *declaring) resolveQueue(name string) (control.Queue, error) {
	q, found, err := dec.findQueue(dec.ctx, name)
	if err == nil && !found {
		err = notFound("queue", q.Metadata.Name)
	}
	return q, err
}

// queuePurge changes no resource, so it does not depend on the setting declare.
func (dec *declaring) queuePurge(m *frame.QueuePurge) error {
	ctx, cancel := dec.beginDeclare()
	defer cancel()
	var purged uint64
	err := untilDecided(func() error {
		q, err := dec.resolveQueue(m.Queue)
		if err != nil {
			return err
		}
		return dec.conn.admin().call(ctx, func(api *adminclient.Client) (uint64, error) {
			response, err := api.Purge(ctx, q.Metadata.Name, false)
			if err == nil {
				purged = response.Purged
			}
			return 0, err
		})
	})
	if err != nil {
		return err
	}
	return dec.reply(m.NoWait, &frame.QueuePurgeOk{MessageCount: count32(purged)})
}

// queueDelete succeeds if there is no such queue.
func (dec *declaring) queueDelete(m *frame.QueueDelete) error {
	ctx, cancel := dec.beginDeclare()
	defer cancel()
	var counts QueueCounts
	err := untilDecided(func() error {
		q, found, err := dec.findQueue(ctx, m.Queue)
		if found && err == nil {
			counts, err = dec.conn.deleteQueue(ctx, &q, m)
		}
		return err
	})
	if err != nil {
		return err
	}
	return dec.reply(m.NoWait, &frame.QueueDeleteOk{MessageCount: count32(counts.Ready)})
}

func (c *connection) deleteQueue(ctx context.Context, q *control.Queue, m *frame.QueueDelete) (QueueCounts, error) {
	name := q.Metadata.Name
	if !c.server.o.DeclareAdmin {
		return QueueCounts{}, c.refuseWithCommand("the queue exists", deleteCommand("queue", name))
	}
	wait := countTimeout
	if m.IfUnused || m.IfEmpty {
		wait = declareTimeout
	}
	counting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	n, err := c.server.o.Declare.Count(counting, q, false)
	switch {
	case adminclient.HasCode(err, wire.NoSuchResource):
		return QueueCounts{}, errOvertaken
	case err != nil && (m.IfUnused || m.IfEmpty):
		return n, unavailable("no leader of the queue %.120q confirms that it is unused or empty", name)
	case m.IfUnused && n.Consumers > 0:
		return n, mismatch("the queue %.160q is in use: it has %d consumers", name, n.Consumers)
	case m.IfEmpty && n.Present > 0:
		return n, mismatch("the queue %.160q is not empty: it has %d messages", name, n.Present)
	}
	drain := new(time.Duration)
	if m.IfEmpty {
		drain = nil // a message that has arrived since the count can still be consumed
	}
	return n, c.admin().remove(ctx, control.KindQueue, q.Metadata, drain)
}
