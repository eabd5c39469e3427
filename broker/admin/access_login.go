package admin

import (
	"context"
	"log/slog"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
)

// Login identifies a client of the AMQP listener by its name and a token or password. A failure shares the limits and
// the audit log of a request with an unknown token. from is the client's address.
func (p Ports) Login(ctx context.Context, keys access.Keys, from, name, token string) (access.Caller, error) {
	caller, err := loginsTo(keys).Login(ctx, from, name, token)
	if err != nil {
		line := auditLine{from: from, request: "AMQP login", AuditNote: httpapi.AuditNote{
			Attrs: []slog.Attr{slog.String("user", name)},
		}}
		p.h.audit.write(line, 0, httpapi.NotAllowed("%s", access.Explain(err)))
		return access.Caller{}, err
	}
	return caller, nil
}

// AuditDenial logs that a client of the AMQP listener lacks the permission for a method.
func (p Ports) AuditDenial(caller access.Caller, from, method, why string) {
	p.h.audit.write(auditLine{caller: caller, from: from, request: "AMQP " + method}, 0, httpapi.NotAllowed("%s", why))
}

// loginsTo returns the logins that all ports share if keys has them, as a node's do. Otherwise it returns new ones.
func loginsTo(keys access.Keys) *access.Logins {
	if shared, ok := keys.(interface{ Logins() *access.Logins }); ok {
		return shared.Logins()
	}
	return access.NewLogins(keys)
}
