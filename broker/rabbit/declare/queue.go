package declare

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"

	"weida/broker/access"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// CountTimeout is how long a request waits for the queue's leader, unless it depends on the counts.
	CountTimeout = 3 * time.Second
	// renewalRetry is the pause between two attempts to renew a queue that expires.
	renewalRetry = 100 * time.Millisecond
	// readerEndWait is the time that a queue's leader gets to notice that a reader has just been cancelled.
	readerEndWait = 500 * time.Millisecond
	// recountPause is the pause between two counts of a queue whose readers may return.
	recountPause = 500 * time.Millisecond
	// DeletionWait is how long a declare waits for a name whose queue is being deleted.
	DeletionWait = 15 * time.Second
)

// Use says what a request for a queue's counts does to its lifetime.
type Use uint8

// The uses.
const (
	NoUse      Use = iota
	PassiveUse     // renews x-expires
	DeclareUse     // also keeps an auto-delete queue for its next consumer
)

// InspectQueue serves a passive declare.
func (s *Scope) InspectQueue(ctx context.Context, local string) (Counts, error) {
	q, err := s.ResolveQueue(ctx, local)
	if err != nil {
		return Counts{}, err
	}
	counts, err := s.useQueue(ctx, &q, PassiveUse)
	if errors.Is(err, errEnding) {
		err = notFound("queue", q.Metadata.Name)
	}
	return counts, err
}

// Queue returns once a queue that matches a declare takes messages. If local is empty, it chooses a name.
func (s *Scope) Queue(ctx context.Context, local string, r rabbitspec.Queue) (_ string, n Counts, _ error) {
	r = s.completeDeclare(ctx, local, r)
	spec, err := r.Spec(s.Prefix)
	if err != nil {
		return "", n, mismatch("%v", err)
	}
	if local == "" {
		if spec.Stream {
			return "", n, mismatch("a stream needs a name")
		}
		if !s.MayChange {
			return "", n, NeedsMayChange("a queue that the server names")
		}
		name := rabbitspec.ServerNamePrefix + rand.Text()
		name = s.OwnPrefix(name) + name
		_, err = s.CreateQueue(ctx, name, spec, r.Exclusive, true)
		if errors.Is(err, ErrOvertaken) { // by its own first attempt, because nobody else knows the name
			_, err = s.InspectQueue(ctx, strings.TrimPrefix(name, s.Prefix))
		}
		return strings.TrimPrefix(name, s.Prefix), n, err
	}
	if err := s.maySee(ctx, control.KindQueue, s.Prefix+local); err != nil {
		return "", n, err
	}
	err = untilDecided(func() (err error) {
		n, err = s.ensureQueue(ctx, s.Prefix+local, r, spec)
		return err
	})
	return local, n, err
}

// completeDeclare adds what the cluster and an existing queue say about a declare.
func (s *Scope) completeDeclare(ctx context.Context, local string, r rabbitspec.Queue) rabbitspec.Queue {
	s.Read(func(state *control.State) {
		r.AllPriorities = s.Priorities == "always" || s.Priorities == "" && state.UpgradedToVersion9()
		if q, exists := state.Queue(s.Prefix + local); local != "" && (!exists || q.Spec.Stream) {
			r = r.WithDefaultType(rabbitspec.DefaultQueueType(state.Definitions(), s.Prefix))
		}
	})
	if q, exists := s.ReadQueue(s.Prefix + local); exists && s.maySee(ctx, control.KindQueue, q.Metadata.Name) == nil {
		r = r.For(&q.Spec)
	}
	return r
}

// compareQueue returns an error unless a declare and its spec match a queue, with or without defaults and policies.
func (s *Scope) compareQueue(q *control.Queue, r rabbitspec.Queue, spec *control.QueueSpec) error {
	name := q.Metadata.Name
	err := r.Compare(name, &q.Spec, spec)
	if err == nil || r.Compare(name, new(q.OwnSpec()), spec) == nil {
		return nil
	}
	if q.Spec.Policies != "" {
		own, invalid := definitions.ReadBack(q, s.Prefix).Queue().For(&q.Spec).Spec(s.Prefix)
		if invalid == nil && r.Compare(name, &own, spec) == nil {
			return nil
		}
	}
	return mismatch("%v", err)
}

// ensureQueue compares a declare and its spec with the queue of a name, or creates that queue.
func (s *Scope) ensureQueue(ctx context.Context, name string, r rabbitspec.Queue, spec control.QueueSpec) (
	n Counts, err error,
) {
	q, exists := s.ReadQueue(name)
	switch {
	case !exists && strings.HasPrefix(name, s.Prefix+rabbitspec.ReservedPrefix):
		return n, reservedName("queue", name)
	case !exists:
		temporary := r.Exclusive || spec.Lifetime != control.Lifetime{}
		rabbitspec.RecordHost(&spec.VirtualHost, s.Prefix, name)
		if spec.DeclaredArguments == "" && s.MayChange {
			definitions.RecordUnseen(&spec, r.Arguments, s.Prefix)
		}
		_, err := s.createQueue(ctx, name, spec, r.Exclusive, temporary, &adminclient.Defaults{Keep: r.StatedFields()})
		return n, err
	case IsDeleting(&q):
		return n, s.awaitFreeName(ctx, &q)
	case s.isLockedOut(&q) && s.TakeOver != nil:
		return n, s.TakeOver(ctx, &q)
	case s.isLockedOut(&q):
		return n, Locked(&q)
	case q.Spec.IsExclusive() != r.Exclusive:
		return n, refuse(ResourceLocked, "the queue %.160q has exclusive=%t, and the declare says %t",
			name, q.Spec.IsExclusive(), r.Exclusive)
	}
	if err := s.compareQueue(&q, r, &spec); err != nil {
		return n, err
	}
	s.adoptRetries(ctx, &q, &spec)
	if spec.Delivery.KeepsDeadLetters() {
		s.recordSetter(ctx, q.Metadata.UID)
	}
	if n, err = s.useQueue(ctx, &q, DeclareUse); errors.Is(err, errEnding) {
		return n, s.awaitFreeName(ctx, &q)
	}
	return n, err
}

// CreateQueue takes a full name, and returns once the new queue takes messages. A temporary one counts against the
// client's limits.
func (s *Scope) CreateQueue(ctx context.Context, name string, spec control.QueueSpec, exclusive, temporary bool) (
	control.Queue, error,
) {
	return s.createQueue(ctx, name, spec, exclusive, temporary, nil)
}

// createQueue is CreateQueue for a queue that may take defaults.
func (s *Scope) createQueue(ctx context.Context, name string, spec control.QueueSpec, exclusive, temporary bool,
	defaults *adminclient.Defaults,
) (q control.Queue, err error) {
	if exclusive {
		spec.Replicas, spec.Lifetime.Exclusive = 1, s.Owner
	}
	if s.alwaysCountsDeliveries() {
		spec.OmitDeliveryCount = false
	}
	if err := invalid(control.ValidateQueue(name, spec)); err != nil {
		return q, err
	}
	if !s.MayChange {
		return q, s.refuseQueue(ctx, name, &spec)
	}
	spec.DeleteOnCancel = spec.Lifetime.AutoDelete && s.deletesOnCancel()
	defer s.hold(name, &spec).Resume()
	var uid uint64
	if temporary {
		finish, err := s.reserveTemporary(ctx, exclusive)
		if err != nil {
			return q, err
		}
		defer func() { finish(uid) }()
	}
	err = s.withinQuota(ctx, name, func(ctx context.Context) (err error) {
		uid, err = s.admin().createQueue(ctx, name, spec, defaults)
		return err
	})
	if err != nil {
		return q, err
	}
	if q, err = s.awaitReady(ctx, uid); errors.Is(err, errEnding) {
		q.Metadata.Name, err = name, nil // it was created, and has a very short life
	}
	return q, err
}

// alwaysCountsDeliveries reports whether every new queue sends x-delivery-count; see the setting amqp.deliveryCount.
func (d *Declarer) alwaysCountsDeliveries() (always bool) {
	d.Read(func(state *control.State) {
		always = d.DeliveryCount == "always" || (d.DeliveryCount == "" && state.UpgradedFromVersion7())
	})
	return always
}

// refuseQueue answers the declare of a missing queue on a node that creates none.
func (s *Scope) refuseQueue(ctx context.Context, name string, spec *control.QueueSpec) error {
	if spec.IsExclusive() {
		return NeedsMayChange("an exclusive queue")
	}
	find := func(state *control.State) bool { _, ok := state.Queue(name); return ok }
	if found, _ := s.Exists(ctx, find); found { // the command helps also if its absence is not certain
		return ErrOvertaken
	}
	return s.refuseWithCommand("the queue does not exist", createQueueCommand(name, spec))
}

// ReadQueue returns the queue with a full name from the node's registry.
func (d *Declarer) ReadQueue(name string) (q control.Queue, exists bool) {
	d.Read(func(state *control.State) { q, exists = state.Queue(name) })
	return q, exists
}

// isLockedOut reports whether a queue is exclusive to another owner.
func (s *Scope) isLockedOut(q *control.Queue) bool {
	return q.Spec.IsExclusive() && q.Spec.Lifetime.Exclusive != s.Owner
}

// IsDeleting reports whether a queue's deletion has begun.
func IsDeleting(q *control.Queue) bool { return q.Metadata.DeletionTimestamp != 0 }

// errEnding says that a queue's deletion is decided.
var errEnding = errors.New("the queue is being deleted")

// awaitReady returns the queue with a uid once it has been opened. The error is errEnding or an *Error.
func (d *Declarer) awaitReady(ctx context.Context, uid uint64) (q control.Queue, _ error) {
	var exists bool
	ready := d.Await(ctx, func(state *control.State) bool {
		q, exists = state.QueueOf(uid)
		return !exists || IsDeleting(&q) || q.Status.ObservedGeneration > 0
	})
	if !exists || IsDeleting(&q) {
		return q, errEnding
	}
	if ready {
		return q, nil
	}
	why := "no node has opened it"
	for _, condition := range q.Status.Conditions {
		why = condition.Message
	}
	return q, Unavailable("the queue %.60q exists and is not ready: %.130s", q.Metadata.Name, why)
}

// useQueue keeps a temporary queue, and returns a queue's counts. It does not fail for lack of a leader, because a
// publish waits for one too. A queue that expires soon is the exception: only its leader knows that it has not ended.
// The error is errEnding or an *Error.
func (s *Scope) useQueue(ctx context.Context, q *control.Queue, use Use) (Counts, error) {
	defer s.hold(q.Metadata.Name, &q.Spec).Resume()
	if _, err := s.awaitReady(ctx, q.Metadata.UID); err != nil {
		return Counts{}, err
	}
	for {
		counting, cancel := context.WithTimeout(ctx, CountTimeout)
		counts, err := s.Count(counting, q, use)
		cancel()
		switch {
		case adminclient.HasCode(err, wire.QueueClosing, wire.NoSuchResource):
			return counts, errEnding
		case err == nil || !CanBeHeld(&q.Spec):
			return counts, nil
		case !wait.Sleep(ctx, renewalRetry):
			return counts, Unavailable("no leader of the queue %.120q confirms that it has not expired", q.Metadata.Name)
		}
	}
}

// awaitFreeName waits for the end of a queue's deletion, and then returns ErrOvertaken.
func (d *Declarer) awaitFreeName(ctx context.Context, q *control.Queue) error {
	ctx, cancel := context.WithTimeout(ctx, DeletionWait)
	defer cancel()
	if d.Await(ctx, func(state *control.State) bool { _, ok := state.QueueOf(q.Metadata.UID); return !ok }) {
		return ErrOvertaken
	}
	return Unavailable("the queue %.160q is being deleted, and its name is not free yet", q.Metadata.Name)
}

// findQueue returns the queue that a request names, or false if there is none. It returns an error if the client
// may not know of it, or if it belongs to another connection.
func (s *Scope) findQueue(ctx context.Context, local string) (q control.Queue, found bool, err error) {
	if local == "" {
		return q, false, refuse(NotFound, "the queue's name is empty, and the channel has declared no queue")
	}
	name := s.Prefix + local
	if err := s.maySee(ctx, control.KindQueue, name); err != nil {
		return q, false, err
	}
	found, err = s.Exists(ctx, func(state *control.State) (ok bool) {
		q, ok = state.Queue(name)
		return ok && !IsDeleting(&q)
	})
	q.Metadata.Name = name
	if found && s.isLockedOut(&q) {
		err = Locked(&q)
	}
	return q, found, err
}

// ResolveQueue is findQueue for a request that needs the queue.
func (s *Scope) ResolveQueue(ctx context.Context, local string) (control.Queue, error) {
	q, found, err := s.findQueue(ctx, local)
	if err == nil && !found {
		err = notFound("queue", q.Metadata.Name)
	}
	return q, err
}

// Purge changes no resource, so it does not depend on MayChange.
func (s *Scope) Purge(ctx context.Context, local string) (purged uint64, err error) {
	err = untilDecided(func() error {
		q, err := s.ResolveQueue(ctx, local)
		if err != nil {
			return err
		}
		if q.Spec.Stream {
			return refuse(NotImplemented, "the stream %.120q cannot be purged over AMQP; use `weida purge --history`",
				q.Metadata.Name)
		}
		return s.purger(q.Metadata.Name).call(ctx, func(api *adminclient.Client) (uint64, error) {
			response, err := api.Purge(ctx, q.Metadata.Name, false)
			if err == nil {
				purged = response.Purged
			}
			return 0, err
		})
	})
	return purged, err
}

// purger returns who purges a queue for the client. As in RabbitMQ, the permission consume is enough, because a
// consumer can discard the messages too. The queue's leader wants admin, so it gets the request from the node.
func (s *Scope) purger(queue string) requester {
	who, _ := s.Caller().Principal() // an error comes with the zero Principal
	if who.May(access.Admin, queue) || !who.May(access.Consume, queue) {
		return s.admin()
	}
	who.Key, who.Permissions = access.LoopbackKey, access.Permissions{Admin: []string{queue}}
	return s.adminAs(who)
}

// DeleteQueue succeeds if there is no such queue.
func (s *Scope) DeleteQueue(ctx context.Context, local string, ifUnused, ifEmpty bool) (n Counts, err error) {
	err = untilDecided(func() error {
		q, found, err := s.findQueue(ctx, local)
		if found && err == nil {
			n, err = s.deleteQueue(ctx, &q, ifUnused, ifEmpty)
		}
		return err
	})
	return n, err
}

func (s *Scope) deleteQueue(ctx context.Context, q *control.Queue, ifUnused, ifEmpty bool) (Counts, error) {
	name := q.Metadata.Name
	if !s.MayChange {
		return Counts{}, s.refuseWithCommand("the queue exists", deleteCommand("queue", name))
	}
	timeout := CountTimeout
	if ifUnused || ifEmpty {
		timeout = Timeout
	}
	counting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	n, err := s.Count(counting, q, NoUse)
	if ifUnused && n.Readers > 0 && wait.Sleep(counting, readerEndWait) {
		n, err = s.Count(counting, q, NoUse)
	}
	for ifUnused && err == nil && n.ReadersMayReturn && n.Readers+n.Consumers == 0 {
		if wait.Sleep(counting, recountPause) {
			n, err = s.Count(counting, q, NoUse)
		} else {
			err = counting.Err()
		}
	}
	switch {
	case adminclient.HasCode(err, wire.NoSuchResource):
		return Counts{}, ErrOvertaken
	case err != nil && (ifUnused || ifEmpty):
		return n, Unavailable("no leader of the queue %.120q confirms that it is unused or empty", name)
	case ifUnused && n.Consumers > 0:
		return n, mismatch("the queue %.160q is in use: it has %d consumers", name, n.Consumers)
	case ifUnused && n.Readers > 0:
		return n, mismatch("the queue %.160q is in use: it has %d readers", name, n.Readers)
	case ifEmpty && n.Kept > 0:
		return n, mismatch("the queue %.160q is not empty: its history has %d messages", name, n.Kept)
	case ifEmpty && n.Present > 0:
		return n, mismatch("the queue %.160q is not empty: it has %d messages", name, n.Present)
	}
	if ifUnused || ifEmpty {
		return n, s.deleteIf(counting, q, ifUnused, ifEmpty)
	}
	return n, s.admin().remove(ctx, control.KindQueue, q.Metadata, new(time.Duration))
}

// deleteIf deletes a queue whose counts have met the conditions, unless a message or a consumer has come since.
func (s *Scope) deleteIf(ctx context.Context, q *control.Queue, ifUnused, ifEmpty bool) error {
	admin, name := s.admin(), q.Metadata.Name
	if err := admin.mayRemove(ctx, name); err != nil {
		return err
	}
	if !s.CatchUp(ctx) { // an ended queue is of no use until it is deleted
		return Unavailable("the control group has no leader that could delete the queue %.120q", name)
	}
	ended, err := s.EndIf(ctx, q.Metadata.UID, ifEmpty, ifUnused)
	switch {
	case adminclient.HasCode(err, wire.NoSuchResource), err == nil && !ended:
		return ErrOvertaken
	case err != nil:
		return Unavailable("no leader of the queue %.120q confirms that it is unused or empty", name)
	}
	drain := new(time.Duration)
	if ifEmpty {
		drain = nil // below feature.ConditionalEnds, a message that has arrived since the count can still be consumed
	}
	return admin.remove(ctx, control.KindQueue, q.Metadata, drain)
}
