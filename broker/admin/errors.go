package admin

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/wire"
)

// reasons maps each refusal of the registry to an HTTP status and an error code.
var reasons = map[control.Reason]struct {
	status int
	code   wire.Code
}{
	control.Conflict: {http.StatusConflict, wire.Conflict},
	control.Exists:   {http.StatusConflict, wire.AlreadyExists},
	control.NotFound: {http.StatusNotFound, wire.NoSuchResource},
	control.Invalid:  {http.StatusBadRequest, wire.InvalidResource},
	control.Removing: {http.StatusConflict, wire.BeingDeleted},
	control.TooMany:  {http.StatusConflict, wire.RegistryFull},
	control.Unsafe:   {http.StatusConflict, wire.Unsafe},

	control.OverQuota: {http.StatusConflict, wire.OverQuota},
}

// refusedBy converts a refusal of the registry.
func refusedBy(e *control.Error, now any) *httpapi.Refusal {
	how, ok := reasons[e.Reason]
	if !ok {
		panic("bug: admin: reason " + string(e.Reason) + " has no answer")
	}
	r := httpapi.Refuse(how.status, how.code, "%s", e.Message)
	r.Field, r.Now = e.Field, now
	if e.Field == "drain" {
		r.Field = "drainDeadline" // as the query calls it
	}
	return r
}

// notDone are the codes with which a node says that it did not propose a mutation, or that its entry is void.
var notDone = map[wire.Code]bool{
	wire.NotCommitted: true, wire.Stopping: true, wire.ReadOnly: true, wire.DiskFull: true, wire.Overloaded: true,
	wire.StoreRefused: true, wire.NotAllowed: true,
}

// notAnswered converts the error of a mutation that has no result. It is indeterminate unless the error says that
// nothing was done.
func notAnswered(err error) *httpapi.Refusal {
	if no, ok := errors.AsType[*httpapi.Refusal](err); ok { // the route itself has refused
		return no
	}
	var e *wire.Error
	if !errors.As(err, &e) {
		return httpapi.Refuse(http.StatusGatewayTimeout, wire.MutationIndeterminate, "%v", err)
	}
	status, code := http.StatusGatewayTimeout, wire.MutationIndeterminate
	if notDone[e.Code] {
		status, code = http.StatusServiceUnavailable, wire.NotCommitted
	}
	if e.Code == code {
		return httpapi.Refuse(status, code, "%s", e.Detail)
	}
	info, ok := wire.Lookup(e.Code)
	if !ok {
		return httpapi.Refuse(status, code, "%v", e)
	}
	// Leave out the code's effect, which is about a message. Its remedy applies here too.
	text := info.Meaning + " " + info.Remedy
	if e.Detail != "" {
		text = info.Meaning + " " + strings.TrimSuffix(e.Detail, ".") + ". " + info.Remedy
	}
	return httpapi.Refuse(status, code, "%s [E%d]", text, uint64(e.Code))
}

// refusedByRule converts the *wire.Error with which a rule of package status refuses a request.
func refusedByRule(err error) *httpapi.Refusal {
	e, _ := errors.AsType[*wire.Error](err)
	other := map[wire.Code]int{wire.NoSuchResource: http.StatusNotFound, wire.NotLeader: http.StatusServiceUnavailable}
	return httpapi.Refuse(cmp.Or(other[e.Code], http.StatusConflict), e.Code, "%s", e.Detail)
}

// refusedByQueue converts the error of a request to a queue's leader. The codes in conflicts get the status 409.
func refusedByQueue(err error, conflicts ...wire.Code) *httpapi.Refusal {
	e, coded := errors.AsType[*wire.Error](err)
	if !coded {
		return notAnswered(err)
	}
	no := httpapi.Refuse(http.StatusServiceUnavailable, e.Code, "%s", e.Detail)
	switch {
	case e.Code == wire.MutationIndeterminate:
		no.Status = http.StatusGatewayTimeout
	case e.Code == wire.NoSuchResource:
		no.Status = http.StatusNotFound
	case e.Code == wire.NeedsUpgrade || e.Code == wire.IsStream || slices.Contains(conflicts, e.Code):
		no.Status = http.StatusConflict
	}
	return no
}
