package declare

import (
	"errors"
	"fmt"

	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
)

// Code is the kind of a refusal. Its values are the reply codes of AMQP.
type Code uint16

// The codes.
const (
	AccessRefused      Code = 403
	NotFound           Code = 404
	ResourceLocked     Code = 405
	PreconditionFailed Code = 406
	ResourceError      Code = 506 // the request may succeed later
	NotImplemented     Code = 540
)

// Error refuses a request.
type Error struct {
	Code    Code
	Reason  string
	Audited bool // whether the audit log has it already
	inDoubt bool // see isInDoubt
	atQuota bool
}

func (e *Error) Error() string { return e.Reason }

func refuse(code Code, format string, args ...any) error {
	return &Error{Code: code, Reason: fmt.Sprintf(format, args...)}
}

// IsLasting reports whether an error would occur again.
func IsLasting(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code != ResourceError
}

// IsAtQuota reports whether a quota has refused the request.
func (e *Error) IsAtQuota() bool { return e.atQuota }

// Unavailable returns the error for a request that may succeed later.
func Unavailable(format string, args ...any) error {
	return refuse(ResourceError, format+"; try again", args...)
}

// Locked returns the error for a queue of another owner.
func Locked(q *control.Queue) error {
	return refuse(ResourceLocked, "the queue %.160q is exclusive to another connection", q.Metadata.Name)
}

func isLocked(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == ResourceLocked
}

// mismatch returns the error for a request that can never succeed as it is.
func mismatch(format string, args ...any) error { return refuse(PreconditionFailed, format, args...) }

// invalid returns the error for a name or a value that the registry would refuse, or nil.
func invalid(err *control.Error) error {
	if err == nil {
		return nil
	}
	return mismatch("%s", err.Message)
}

func notFound(kind, name string) error { return refuse(NotFound, "no %s %.200q", kind, name) }

func reservedName(kind, name string) error {
	return refuse(AccessRefused, "the %s name %.160q has the reserved prefix %s", kind, name, rabbitspec.ReservedPrefix)
}
