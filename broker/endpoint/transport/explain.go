package transport

import (
	"errors"

	"github.com/quic-go/quic-go"
)

// Explain returns err with a text for users. If this side has closed the connection with a reason, the text is that
// reason, without QUIC's error code.
func Explain(err error) error {
	if closed, ok := errors.AsType[*quic.ApplicationError](err); ok && !closed.Remote && closed.ErrorMessage != "" {
		return &closedError{reason: closed.ErrorMessage, cause: err}
	}
	return err
}

type closedError struct {
	reason string
	cause  error
}

func (e *closedError) Error() string { return e.reason }

func (e *closedError) Unwrap() error { return e.cause }
