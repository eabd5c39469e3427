package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"weida/broker/api/status"
	"weida/broker/wire"
)

// Refusal is an error that the handler sends to the client.
type Refusal struct {
	Status int
	Code   wire.Code
	Detail string
	Logged string // what the audit log has in place of Detail, unless it is empty
	Field  string
	Cause  status.Cause
	Harms  []status.Harm
	Allow  string // of 405
	Now    any
	Answer []byte // the response, if it is not an ErrorBody
}

func (r *Refusal) Error() string { return r.Detail }

// Because sets the cause of a refusal, and returns the refusal.
func (r *Refusal) Because(cause status.Cause) *Refusal {
	r.Cause = cause
	return r
}

// Body returns what the client reads. The detail ends without a full stop: the message adds it.
func (r *Refusal) Body() status.Refusal {
	info, ok := wire.Lookup(r.Code)
	if !ok {
		panic(fmt.Sprintf("bug: admin: code %d is not in the table", uint64(r.Code)))
	}
	detail := strings.TrimSuffix(r.Detail, ".")
	return status.Refusal{Cause: r.Cause, Harms: r.Harms, ErrorBody: status.ErrorBody{
		Code: CodeText(r.Code), Name: info.Name,
		Message: (&wire.Error{Code: r.Code, Detail: upper(detail)}).Error(),
		Detail:  detail, Retry: string(info.Retry), Field: r.Field, Now: r.Now,
	}}
}

// upper capitalizes a detail, unless it begins with a path or a quoted word.
func upper(s string) string {
	word, _, _ := strings.Cut(s, " ")
	if word == "" || strings.ContainsAny(word, ".:/\"[") || word[0] < 'a' || word[0] > 'z' {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// CodeText returns a code as JSON shows it, such as E5001.
func CodeText(c wire.Code) string { return fmt.Sprintf("E%d", uint64(c)) }

// Refuse returns a refusal with an HTTP status and a code.
func Refuse(status int, code wire.Code, format string, args ...any) *Refusal {
	return &Refusal{Status: status, Code: code, Detail: fmt.Sprintf(format, args...)}
}

// Bad refuses a request whose path, query or headers are wrong.
func Bad(format string, args ...any) *Refusal {
	return Refuse(http.StatusBadRequest, wire.BadRequest, format, args...)
}

// WrongField refuses a body because of one field. An empty path means the whole body.
func WrongField(path, format string, args ...any) *Refusal {
	r := Refuse(http.StatusBadRequest, wire.InvalidResource, format, args...)
	path = status.Clip(path)
	r.Field = path
	if path != "" {
		r.Detail = path + ": " + r.Detail
	}
	return r
}

// NotAllowed refuses a caller that lacks a permission.
func NotAllowed(format string, args ...any) *Refusal {
	return Refuse(http.StatusForbidden, wire.NotAllowed, format, args...)
}

// InputEnded is the refusal of a wait that ended with the client's input.
func InputEnded() *Refusal {
	return Bad("the client closed its side of the connection, which ends a wait; keep it open until the answer has come")
}

// Quoted shortens and quotes a name from a request.
func Quoted(name string) string { return strconv.Quote(status.Clip(name)) }
