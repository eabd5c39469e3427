package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/wire"
	"weida/internal/text/duration"
)

// Call is a request with its path and query parsed.
type Call struct {
	*http.Request
	Name   string            // of the path; "" where it has none
	Reader string            // likewise
	Query  map[string]string // known parameters only, each once

	Input  context.Context    // ends when the client has closed its side of the connection
	Cancel context.CancelFunc // ends the request's context

	Caller access.Caller
	Audit  AuditNote

	// Set by a message route.
	BodyRead    bool // to its end
	Interrupted bool // a read deadline may have ended the connection's context, so it must not be used again
	Incomplete  bool // a part of the response is missing
}

// AuditNote is what a route adds to the log line of its request.
type AuditNote struct {
	Logged    bool // the request is logged even if it is allowed
	Unchanged bool // the change was committed and had no effect
	Attrs     []slog.Attr
}

// Note adds a fact to the request's line in the audit log. The value must hold no secret.
func (c *Call) Note(key, value string) {
	c.Audit.Attrs = append(c.Audit.Attrs, slog.String(key, value))
}

// Given reports whether the query has a parameter.
func (c *Call) Given(name string) bool {
	_, ok := c.Query[name]
	return ok
}

// Flag reads a parameter that is 0 or 1; absent is 0.
func (c *Call) Flag(name string) (bool, error) {
	switch v, ok := c.Query[name]; {
	case !ok || v == "0":
		return false, nil
	case v == "1":
		return true, nil
	default:
		return false, Bad("the parameter %s is 0 or 1, not %q", name, status.Clip(v))
	}
}

// Number reads a parameter that is a whole number within a range.
func (c *Call) Number(name string, absent, least, most uint64) (uint64, error) {
	text, given := c.Query[name]
	if !given {
		return absent, nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n < least || n > most {
		return 0, Bad("the parameter %s is a whole number from %d to %d, not %q", name, least, most, status.Clip(text))
	}
	return n, nil
}

// Duration reads a parameter that is a duration. It is 0 if it is absent.
func (c *Call) Duration(name string, most time.Duration) (time.Duration, error) {
	text, given := c.Query[name]
	if !given {
		return 0, nil
	}
	d, err := duration.Parse(text)
	if err != nil || d < 0 || d > most {
		return 0, Bad("the parameter %s is a duration with a unit, such as 20s, from 0s to %v; not %q", name, most,
			status.Clip(text))
	}
	return d, nil
}

// Reads reports whether a request is a GET or a HEAD.
func Reads(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// CheckEncoding refuses a request whose body is compressed.
func CheckEncoding(r *http.Request) error {
	if e := r.Header.Get("Content-Encoding"); e != "" {
		return Refuse(http.StatusUnsupportedMediaType, wire.BadRequest, "the body is encoded as %q; send it plain",
			status.Clip(e))
	}
	return nil
}

// RabbitMQPrefix begins the path of every route of RabbitMQ's management API.
const RabbitMQPrefix = "/api/"
