package admin

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"weida/broker/internal/httpapi"
)

// Login identifies a client of the AMQP listener by its name and token. A failure shares the limits and the audit log
// of a request with an unknown token. from is the client's address.
func (p Ports) Login(ctx context.Context, keys Keys, from, name, token string) (httpapi.Caller, error) {
	caller, err := p.h.auth.IdentifyNamed(ctx, keys, name, token)
	if no, refused := errors.AsType[*httpapi.Refusal](err); refused {
		c := amqpCall(from, "login")
		c.Note("user", name)
		p.h.audit.record(c, no.Status, no)
	}
	return caller, err
}

// AuditDenial logs that a client of the AMQP listener lacks the permission for a method.
func (p Ports) AuditDenial(caller httpapi.Caller, from, method, why string) {
	c := amqpCall(from, method)
	c.Caller = caller
	p.h.audit.record(c, http.StatusForbidden, httpapi.NotAllowed("%s", why))
}

// amqpCall describes a method of AMQP for the audit log.
func amqpCall(from, method string) *httpapi.Call {
	return &httpapi.Call{Request: &http.Request{Method: "AMQP", URL: &url.URL{Opaque: method}, RemoteAddr: from}}
}
