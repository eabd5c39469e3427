package adminclient

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weida/broker/api/status"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// Error is a node's refusal of a request.
type Error struct {
	Status  int           `json:"-"` // of HTTP
	Code    wire.Code     `json:"-"`
	Message string        `json:"message"` // for people: what happened, what it means, what to do
	Detail  string        `json:"detail"`  // what is particular to the case
	Field   string        `json:"field"`   // the path of the first wrong field, as spec.replicas
	Cause   status.Cause  `json:"cause"`   // tells apart refusals with the same code; most have none
	Harms   []status.Harm `json:"harms"`   // of wire.NeedsConsent
	Now     *Resource     `json:"now"`     // the current resource, or nil
}

// UnmarshalJSON decodes the body of a refusal.
func (e *Error) UnmarshalJSON(b []byte) error {
	type plain Error
	body := struct {
		*plain
		Code string `json:"code"`
	}{plain: (*plain)(e)}
	if err := json.Unmarshal(b, &body); err != nil || body.Code == "" {
		return err
	}
	e.Code = wire.NotCommitted
	if n, err := strconv.ParseUint(strings.TrimPrefix(body.Code, "E"), 10, 32); err == nil {
		e.Code = wire.Code(n)
	}
	return nil
}

func (e *Error) Error() string {
	s := e.Message
	if e.Field != "" && !strings.Contains(s, e.Field) {
		s = e.Field + ": " + s
	}
	if e.Cause == status.CauseUnknownPath {
		s += "\nthe node may be older than this program; upgrade all nodes of the cluster"
	}
	if e.Now != nil {
		s += "\nnow: " + e.Now.summary()
	}
	return s
}

// Unwrap returns the refusal as a *wire.Error.
func (e *Error) Unwrap() error { return &wire.Error{Code: e.Code, Detail: e.Detail} }

// HasCode reports whether err is a refusal or an indeterminate result with one of the codes.
func HasCode(err error, codes ...wire.Code) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && slices.Contains(codes, e.Code)
}

// BadResponseError reports a response that no weida node would give.
type BadResponseError struct {
	Address string
	Err     error
}

func (e *BadResponseError) Error() string {
	return fmt.Sprintf("the server at %s is not a compatible weida node: %v; nothing was changed; correct `admin` in "+
		"the context file", e.Address, e.Err)
}

func (e *BadResponseError) Unwrap() error { return e.Err }

// DialFailed reports whether a request failed before it was sent.
func DialFailed(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// unanswered classifies a transport error. A change that was sent is indeterminate, never unreachable.
func (r *Request) unanswered(address string, err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	if DialFailed(err) || !r.changes() {
		return &endpoint.UnreachableError{Addr: address, Err: err}
	}
	return indeterminate(fmt.Errorf("%s did not answer: %w", address, err))
}

// undecodable reports a response that cannot be decoded. A change may have been made nevertheless.
func (r *Request) undecodable(address string, err error) error {
	err = &BadResponseError{address, err}
	if r.changes() {
		return indeterminate(err)
	}
	return err
}

func indeterminate(err error) error {
	return &wire.Error{Code: wire.MutationIndeterminate, Detail: strings.TrimSuffix(err.Error(), ".")}
}
