package amqp

import (
	"context"
	"errors"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/internal/access"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
)

// adminCallsMax limits the listener's concurrent requests to the admin API. It is below the API's limit for one key, so
// a burst of declares waits here instead of being refused there.
const adminCallsMax = 32

// errOvertaken says that another change came first, and that the registry now has it. The method must compare again.
var errOvertaken = errors.New("another change came first")

// requester is on whose behalf the listener calls the admin API.
type requester struct {
	server *Server
	caller httpapi.Caller
	from   string // for the audit log
}

func (c *connection) admin() requester {
	return requester{c.server, c.caller(), "amqp://" + c.remoteAddr()}
}

func (s *Server) asNode(from string) requester {
	return requester{s, httpapi.Caller{Who: access.Trusted(s.o.Declare.NodeKey, endpoint.RoleAdmin)}, from}
}

// call sends one request, and waits until the registry has the version that it returns. The error is errOvertaken or
// an exception.
func (r requester) call(ctx context.Context, request func(*adminclient.Client) (version uint64, _ error)) error {
	s := r.server
	select {
	case s.adminCalls <- struct{}{}:
	case <-ctx.Done():
		return unavailable("too many changes are under way")
	}
	api := adminclient.Over(httpapi.InProcess{Handler: s.o.Declare.Admin, Caller: r.caller, From: r.from})
	version, err := request(api)
	<-s.adminCalls
	if err == nil {
		return s.awaitVersion(ctx, version)
	}
	refused, ok := errors.AsType[*adminclient.Error](err)
	if !ok {
		return unavailable("the change may have been made: %v", err)
	}
	switch refused.Code {
	case wire.Conflict, wire.NoSuchResource, wire.BeingDeleted:
		if ctx.Err() != nil || !s.o.CatchUp(ctx) {
			return unavailable("%s", refused.Detail)
		}
		return errOvertaken
	case wire.NotAllowed:
		return &frame.Error{Code: frame.AccessRefused, Reason: refused.Detail, Audited: true}
	case wire.InvalidResource, wire.BadRequest:
		return mismatch("%s", refused.Detail)
	case wire.MutationIndeterminate:
		return unavailable("the change may have been made: %s", refused.Detail)
	default:
		return frame.ChannelError(frame.ResourceError, "%s", refused.Detail)
	}
}

// create creates a resource, and returns its uid. The caller has validated it, because JSON would replace the bytes of
// a text that are not UTF-8.
func (r requester) create(ctx context.Context, m *adminclient.Manifest) (uid uint64, _ error) {
	err := r.call(ctx, func(api *adminclient.Client) (uint64, error) {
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
	return r.call(ctx, func(api *adminclient.Client) (uint64, error) {
		deleted, err := api.Delete(ctx, kind, m.Name, o)
		if err != nil {
			return 0, err
		}
		return deleted.Metadata.ResourceVersion, nil
	})
}

// untilDecided repeats a step while other changes overtake it.
func untilDecided(step func() error) error {
	for {
		if err := step(); !errors.Is(err, errOvertaken) {
			return err
		}
	}
}

// maySee returns an exception unless the client has some permission on a name. The result does not depend on which
// resources exist.
func (c *connection) maySee(ctx context.Context, kind control.Kind, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	need := httpapi.QueueUser
	if kind == control.KindExchange {
		need = httpapi.ExchangeUser
	}
	if c.caller().May(need, name) == nil {
		return nil
	}
	c.server.o.Access.Refresh(ctx) // it may have been granted just now through another node
	if err := c.caller().May(need, name); err != nil {
		return frame.ChannelError(frame.AccessRefused, "%v", err)
	}
	return nil
}

// checkName returns an exception for a name that no queue or exchange can have. Both have the same rules.
func checkName(name string) error {
	if err := control.ValidateQueue(name, control.QueueSpec{}); err != nil {
		return mismatch("the name %.100q is invalid: %s", name, err.Message)
	}
	return nil
}
