package connector

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fsync"
)

// PathError is a path that a connector may not use. Nothing was opened.
type PathError struct{ Path, Why string }

func (e *PathError) Error() string {
	return fmt.Sprintf("connector: %q %s; it was not opened, nothing was moved", e.Path, e.Why)
}

// ChangedError says that a file is not the one that the connector has been using. Nothing was published, written or
// truncated.
type ChangedError struct {
	Path string
	Why  string
}

func (e *ChangedError) Error() string {
	return fmt.Sprintf("connector: %s %s; nothing more was moved, and the file was not touched; restore the original "+
		"file, or delete the connector and create it again to start over", e.Path, e.Why)
}

// foreignFileError is a ChangedError of a sink. A sink, unlike a source, can continue in a new file.
type foreignFileError struct{ changed *ChangedError }

func (e *foreignFileError) Error() string {
	return fmt.Sprintf("connector: %s %s; the file was not touched, and the messages stay in the queue; move this file "+
		"away, and the sink goes on in a new one; or put the sink's own file back", e.changed.Path, e.changed.Why)
}

func (e *foreignFileError) Unwrap() error { return e.changed }

// ForgottenError says that the queue no longer knows a source's producer.
type ForgottenError struct {
	Queue string
	Lines uint64 // that the queue had confirmed
}

func (e *ForgottenError) Error() string {
	return fmt.Sprintf("connector: queue %q no longer knows the %d lines that it had confirmed: it was recreated, or "+
		"the producer was retired; nothing more was published, because every line would be sent again; to do that, "+
		"delete the connector and create it again", e.Queue, e.Lines)
}

// LineError says that a line was not stored as requested. The source stops at that line.
type LineError struct {
	Line uint64
	Err  error
}

func (e *LineError) Error() string {
	return fmt.Sprintf("connector: publish line %d: %v", e.Line, e.Err)
}

// Unwrap returns the broker's answer.
func (e *LineError) Unwrap() error { return e.Err }

// UnframedError says that a message contains a newline. The message stays in the queue.
type UnframedError struct{ Offset uint64 }

func (e *UnframedError) Error() string {
	return fmt.Sprintf("connector: message %d contains a newline and would be two lines; it was not written and stays "+
		"in the queue; set policy framing to length, or add %q to the spec's loss to reject such messages",
		e.Offset, LossUnframed)
}

// StateError says that a state file is invalid.
type StateError struct {
	Path string
	Err  error
}

func (e *StateError) Error() string {
	return fmt.Sprintf("connector: %s: %v; nothing was moved or changed; restore the state file, or move it away: "+
		"a source then resumes from what the queue has, and a sink at the end of its file", e.Path, e.Err)
}

// Unwrap returns the cause.
func (e *StateError) Unwrap() error { return e.Err }

// isNoQueue reports whether the queue does not exist or is being deleted.
func isNoQueue(err error) bool {
	return isRefusal(err, wire.UnknownQueue) || isRefusal(err, wire.QueueDeleted)
}

// isRefusal reports whether err is weida's answer with a code.
func isRefusal(err error, code wire.Code) bool {
	refused, ok := errors.AsType[*wire.Error](err)
	return ok && refused.Code == code
}

// conditionOf returns the phase and the reason that users see for an error.
func conditionOf(err error) (control.Phase, string) {
	var refused *wire.Error
	var stop *stopError
	var foreign *remoteError
	switch {
	case errors.As(err, &stop):
		return control.Degraded, stop.reason
	case errors.As(err, &foreign):
		return control.Degraded, foreign.reason()
	case errors.As(err, new(*SpecError)):
		return control.Pending, "SpecRefused"
	case errors.As(err, new(*PathError)):
		return control.Pending, "PathRefused"
	case errors.As(err, new(*ChangedError)), errors.Is(err, errRotated):
		return control.Degraded, "FileChanged"
	case errors.As(err, new(*ForgottenError)):
		return control.Degraded, "PositionForgotten"
	case errors.As(err, new(*UnframedError)):
		return control.Degraded, "NotOneLine"
	case errors.As(err, new(*StateError)):
		return control.Degraded, "StateDamaged"
	case isNoQueue(err):
		return control.Pending, "QueueNotFound"
	case isRefusal(err, wire.UnknownExchange):
		return control.Pending, "ExchangeNotFound"
	case errors.Is(err, fsync.ErrLocked):
		return control.Pending, "Locked"
	case errors.Is(err, fsync.ErrDiskFull):
		return control.Degraded, "DiskFull"
	case errors.Is(err, fs.ErrNotExist):
		return control.Pending, "FileNotFound"
	case errors.As(err, &refused):
		if refused.Code == wire.ConnectionLost {
			return control.Degraded, "Unreachable"
		}
		return control.Degraded, word(refused.Code.String())
	case errors.As(err, new(*client.LostError)), errors.As(err, new(*endpoint.UnreachableError)):
		return control.Degraded, "Unreachable"
	}
	return control.Degraded, "Error"
}

// word converts a code's name to a reason: not_offered becomes NotOffered.
func word(name string) string {
	var b strings.Builder
	for part := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '_' || r == ' ' }) {
		b.WriteString(strings.ToUpper(part[:1]) + part[1:])
	}
	return b.String()
}
