package declare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// adminCallsMax limits the concurrent requests to the admin API, which does not count them against its own limits. A
// burst of declares thus waits here instead of being refused there. The requests in progress share their flushes.
const adminCallsMax = 128

// ErrOvertaken says that another change came first, and that the registry now has it. The request must compare again.
var ErrOvertaken = errors.New("another change came first")

// requester is on whose behalf the admin API is called.
type requester struct {
	declarer *Declarer
	caller   access.Caller
	from     string // for the audit log
	changes  func() // see Scope.Changes
}

func (s *Scope) admin() requester { return requester{s.Declarer, s.Caller(), s.From, s.Changes} }

// adminAs is admin for a call for which the client gets other permissions than it has. The audit log has its name.
func (s *Scope) adminAs(who access.Principal) requester {
	return requester{s.Declarer, access.Caller{Who: who}, s.From, s.Changes}
}

func (d *Declarer) asNode(from string) requester {
	return requester{d, access.Caller{Who: access.Trusted(d.NodeKey, endpoint.RoleAdmin)}, from, nil}
}

// call sends one request, and waits until the registry has the version that it returns. The error is ErrOvertaken or
// an *Error.
func (r requester) call(ctx context.Context, request func(*adminclient.Client) (version uint64, _ error)) error {
	d := r.declarer
	if r.changes != nil {
		r.changes()
	}
	if !wait.Acquire(ctx, d.adminCalls) {
		return Unavailable("too many changes are under way")
	}
	api := adminclient.Over(httpapi.InProcess{Handler: d.Admin, Caller: r.caller, From: r.from})
	version, err := request(api)
	<-d.adminCalls
	if err == nil {
		if !d.Await(ctx, func(state *control.State) bool { return state.Version() >= version }) {
			return Unavailable("this node has not learned of the latest changes in time")
		}
		return nil
	}
	refused, ok := errors.AsType[*adminclient.Error](err)
	if !ok {
		return inDoubt(Unavailable("%v", err))
	}
	switch refused.Code {
	case wire.Conflict, wire.NoSuchResource, wire.BeingDeleted:
		if ctx.Err() != nil || !d.CatchUp(ctx) {
			return Unavailable("%s", refused.Detail)
		}
		return ErrOvertaken
	case wire.NotAllowed:
		return &Error{Code: AccessRefused, Reason: refused.Detail, Audited: true}
	case wire.InvalidResource, wire.BadRequest:
		return mismatch("%s", refused.Detail)
	case wire.MutationIndeterminate:
		return inDoubt(Unavailable("%s", refused.Detail))
	case wire.OverQuota: // a Celery worker would exit at the 406 of RabbitMQ's limit of queues
		return &Error{Code: ResourceError, Reason: refused.Detail, atQuota: true}
	default:
		return refuse(ResourceError, "%s", refused.Detail)
	}
}

// changeAttemptsMax limits how often one change is sent.
const changeAttemptsMax = 3

// errOvertakenInDoubt is ErrOvertaken after an undecided attempt, which may itself be the other change.
var errOvertakenInDoubt = fmt.Errorf("%w, or an earlier attempt has been made", ErrOvertaken)

// change is call for a request that does no harm if it is made twice. If the control leader fails before it answers,
// the request goes to the next leader.
//
// A repeated unbind can remove a binding that another client has made since the first attempt, and a repeated bind can
// undo an unbind likewise. The request has no answer yet, so the two are concurrent. The result is that of a single
// attempt that arrives late, which neither client can rule out.
func (r requester) change(ctx context.Context, request func(*adminclient.Client) (version uint64, _ error)) error {
	for attempt := 1; ; attempt++ {
		var undecided bool
		err := r.call(ctx, func(api *adminclient.Client) (uint64, error) {
			version, err := request(api)
			undecided = adminclient.HasCode(err, wire.MutationIndeterminate)
			return version, err
		})
		if undecided && attempt < changeAttemptsMax && ctx.Err() == nil && r.declarer.CatchUp(ctx) {
			continue
		}
		if attempt == 1 || err == nil {
			return err
		}
		return inDoubt(err)
	}
}

// inDoubt adds to an error of call that the change may have been made.
func inDoubt(err error) error {
	refused, ok := errors.AsType[*Error](err)
	if !ok {
		return errOvertakenInDoubt
	}
	if !refused.inDoubt {
		refused.Reason, refused.inDoubt = "the change may have been made: "+refused.Reason, true
	}
	return refused
}

// isInDoubt reports whether a change may have been made in spite of its error.
func isInDoubt(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && refused.inDoubt || errors.Is(err, errOvertakenInDoubt)
}

// createQueue is create for a queue. An error comes with the uid of a queue that an attempt may have created. Only its
// owner creates an exclusive queue, so one that exists already is from an earlier attempt. defaults may be nil.
func (r requester) createQueue(ctx context.Context, name string, spec control.QueueSpec,
	defaults *adminclient.Defaults,
) (uint64, error) {
	if spec.Replicas != 1 { // the node gives it as many as the cluster has nodes for
		defaults = cmp.Or(defaults, new(adminclient.Defaults))
		defaults.FallbackReplicas = cmp.Or(spec.Replicas, control.ReplicasDefault)
		spec.Replicas = 0
	}
	m := adminclient.NewManifest(control.KindQueue, name, spec)
	m.Defaults = defaults
	uid, err := r.create(ctx, m)
	switch q, exists := r.declarer.ReadQueue(name); {
	case uid != 0 || !exists || IsDeleting(&q) || q.Spec.Lifetime != spec.Lifetime:
	case errors.Is(err, ErrOvertaken) && spec.IsExclusive():
		return q.Metadata.UID, nil
	case isInDoubt(err):
		return q.Metadata.UID, err
	}
	return uid, err
}

// create creates a resource, and returns its uid. The caller has validated it, because JSON would replace the bytes of
// a text that are not UTF-8.
func (r requester) create(ctx context.Context, m *adminclient.Manifest) (uid uint64, _ error) {
	err := r.change(ctx, func(api *adminclient.Client) (uint64, error) {
		created, err := api.Apply(ctx, m, adminclient.ChangeOptions{Expected: new(uint64)}) // it must not exist
		if err == nil {
			uid = created.Metadata.UID // also the version that has created it
		}
		return uid, err
	})
	return uid, err
}

// remove deletes a resource unless it has changed. drain is nil for an exchange, and for a queue's own deadline.
func (r requester) remove(ctx context.Context, kind control.Kind, m control.Metadata, drain *time.Duration) error {
	o := adminclient.DeleteOptions{ChangeOptions: adminclient.ChangeOptions{Expected: &m.ResourceVersion}, Drain: drain}
	err := r.change(ctx, func(api *adminclient.Client) (uint64, error) {
		deleted, err := api.Delete(ctx, kind, m.Name, o)
		if err != nil {
			return 0, err
		}
		return deleted.Metadata.ResourceVersion, nil
	})
	if errors.Is(err, errOvertakenInDoubt) && r.declarer.isRemoved(m) {
		return nil // an earlier attempt may have done that, so a newer resource of the name must stay
	}
	return err
}

// mayRemove returns the refusal that the deletion of a queue would get.
func (r requester) mayRemove(ctx context.Context, queue string) error {
	o := adminclient.DeleteOptions{ChangeOptions: adminclient.ChangeOptions{DryRun: true}}
	return r.call(ctx, func(api *adminclient.Client) (uint64, error) {
		_, err := api.Delete(ctx, control.KindQueue, queue, o)
		return 0, err
	})
}

// isRemoved reports whether a queue or an exchange is gone or is being deleted.
func (d *Declarer) isRemoved(m control.Metadata) (removed bool) {
	d.Read(func(state *control.State) {
		q, isQueue := state.QueueOf(m.UID)
		e, _ := state.Exchange(m.Name)
		removed = IsDeleting(&q) || !isQueue && e.Metadata.UID != m.UID
	})
	return removed
}

// untilDecided repeats a step while other changes overtake it.
func untilDecided(step func() error) error {
	for {
		if err := step(); !errors.Is(err, ErrOvertaken) {
			return err
		}
	}
}

// withinQuota repeats a change while a quota of a full name refuses it, and FreePlace makes room.
func (s *Scope) withinQuota(ctx context.Context, name string, change func(context.Context) error) error {
	var absent []string
	for doubted := false; ; {
		err := change(httpapi.WithAbsentNodes(ctx, absent))
		if err != nil && doubted {
			err = inDoubt(err)
		}
		refused, ok := errors.AsType[*Error](err)
		if !ok || !refused.atQuota || s.FreePlace == nil || !s.FreePlace(ctx, name, &absent) {
			return err
		}
		doubted = refused.inDoubt // the absent node may have led the control group
	}
}

// maySee returns an error unless the client has some permission on a name. The result does not depend on which
// resources exist.
func (s *Scope) maySee(ctx context.Context, kind control.Kind, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	need := httpapi.QueueUser
	if kind == control.KindExchange {
		need = httpapi.ExchangeUser
	}
	if s.Caller().May(need.Check, name) == nil {
		return nil
	}
	s.Access.Refresh(ctx) // it may have been granted just now through another node
	if err := s.Caller().May(need.Check, name); err != nil {
		return refuse(AccessRefused, "%v", err)
	}
	return nil
}

// checkName returns an error for a name that no queue or exchange can have. Both have the same rules.
func checkName(name string) error {
	if err := control.ValidateQueue(name, control.QueueSpec{}); err != nil {
		return mismatch("the name %.100q is invalid: %s", name, err.Message)
	}
	return nil
}

// CreateAsNode creates a queue that needs neither a client's permission nor MayChange, and waits until it is ready.
func (d *Declarer) CreateAsNode(ctx context.Context, from, name string, spec control.QueueSpec) (uint64, error) {
	uid, err := d.asNode(from).createQueue(ctx, name, spec, nil)
	if err == nil {
		_, err = d.awaitReady(ctx, uid)
	}
	return uid, err
}

// DropAsNode deletes a queue and its messages, if it still exists.
func (d *Declarer) DropAsNode(ctx context.Context, from string, uid uint64) error {
	return untilDecided(func() error {
		var q control.Queue
		var exists bool
		if d.Read(func(state *control.State) { q, exists = state.QueueOf(uid) }); !exists || IsDeleting(&q) {
			return nil
		}
		return d.asNode(from).remove(ctx, control.KindQueue, q.Metadata, new(time.Duration))
	})
}

// Drop deletes a queue and its messages, whoever owns it. It returns ErrOvertaken if the queue has changed.
func (s *Scope) Drop(ctx context.Context, q *control.Queue) error {
	return s.admin().remove(ctx, control.KindQueue, q.Metadata, new(time.Duration))
}
