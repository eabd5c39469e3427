// Package exit maps errors to the exit statuses of the command line.
package exit

import (
	"errors"
	"fmt"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// The exit statuses; see docs/reference/cli.md.
const (
	Usage         = 1
	Unreachable   = 2
	Refused       = 3
	Indeterminate = 4
	Below         = 5
	Partial       = 6
	Unhealthy     = 10
	Storage       = 12
	Displaced     = 13
)

// statusError sets the exit status. A nil err means that the message has already been printed.
type statusError struct {
	status int
	err    error
}

func (e *statusError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("status %d", e.status)
	}
	return e.err.Error()
}

func (e *statusError) Unwrap() error { return e.err }

// With gives err an exit status.
func With(status int, err error) error { return &statusError{status, err} }

// Errorf is fmt.Errorf with an exit status.
func Errorf(status int, format string, args ...any) error {
	return &statusError{status, fmt.Errorf(format, args...)}
}

// Silent returns an error that only carries an exit status, or nil for the status 0.
func Silent(status int) error {
	if status == 0 {
		return nil
	}
	return &statusError{status: status}
}

// IsSilent reports whether err's message has already been printed.
func IsSilent(err error) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && e.err == nil
}

// Status returns the exit status for an error.
func Status(err error) int {
	var exit *statusError
	var refused *wire.Error
	switch {
	case errors.As(err, &exit):
		return exit.status
	case errors.As(err, new(*endpoint.UnreachableError)), errors.As(err, new(*endpoint.UntrustedError)),
		errors.As(err, new(*client.LostError)), errors.As(err, new(*client.ProtocolError)),
		errors.As(err, new(*adminclient.BadResponseError)):
		return Unreachable
	case errors.As(err, new(*adminclient.EmptyNameError)): // scripts rely on this status
		return Unreachable
	case errors.As(err, &refused) && refused.Code == wire.MutationIndeterminate:
		return Indeterminate
	case errors.As(err, &refused):
		return Refused
	}
	return Usage
}

// severity orders exit statuses, the worst last.
var severity = []int{0, Usage, Unreachable, Refused, Below, Partial, Indeterminate}

// Worse is the worse of two exit statuses.
func Worse(a, b int) int {
	if i, j := slices.Index(severity, a), slices.Index(severity, b); i >= 0 && (j < 0 || i < j) {
		return b
	}
	return a
}
