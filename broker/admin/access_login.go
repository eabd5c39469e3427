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
		c := &httpapi.Call{Request: &http.Request{Method: "AMQP", URL: &url.URL{Opaque: "login"}, RemoteAddr: from}}
		c.Note("user", name)
		p.h.audit.record(c, no.Status, no)
	}
	return caller, err
}
