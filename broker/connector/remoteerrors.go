package connector

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"unicode"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// The reasons of a connector to another broker, besides those of package driver.
const (
	reasonOverstated  = "EvidenceOverstated"
	reasonCredentials = "CredentialsUnreadable"
	reasonUnfit       = "MessageUnfit"
	reasonRemote      = "RemoteError"
)

// textMax bounds a status text, in bytes. A longer one loses its middle, because its end says what to do.
const textMax = 900

// stopError is a failure that this package finds. Its text changes only with its cause.
type stopError struct{ reason, text string }

func (e *stopError) Error() string { return "connector: " + e.text }

// remoteError is an error of a driver.
type remoteError struct {
	doing string
	err   error
}

func (e *remoteError) Error() string { return "connector: " + e.doing + ": " + e.err.Error() }
func (e *remoteError) Unwrap() error { return e.err }

func (e *remoteError) reason() string {
	var network net.Error
	if known, ok := errors.AsType[*driver.Error](e.err); ok && known.Reason != "" {
		return string(known.Reason)
	} else if _, ok := errors.AsType[*driver.UnfitError](e.err); ok {
		return reasonUnfit
	} else if errors.As(e.err, &network) || errors.Is(e.err, context.DeadlineExceeded) {
		return string(driver.Unreachable)
	}
	return reasonRemote
}

// causeOf returns what two errors have in common if they have the same cause. It leaves out ports, counts and times.
func causeOf(err error) string {
	if stop, ok := errors.AsType[*stopError](err); ok {
		return stop.text
	} else if refused, ok := errors.AsType[*wire.Error](err); ok {
		if refused.Code == wire.Unroutable || refused.Code == wire.PartlyStored {
			before, _, _ := strings.Cut(refused.Detail, ". ") // it names the key or the queues
			return before
		}
		return refused.Code.String()
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, err.Error())
}

// printable escapes control characters, and bounds the length.
func printable(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	if text = b.String(); len(text) > textMax {
		text = strings.ToValidUTF8(text[:textMax/2]+" ... "+text[len(text)-textMax/2+5:], "")
	}
	return text
}
