package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"weida/broker/access"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// Identify returns the holder of the key that a request's TLS connection has proved, or else of the token or the
// name and password in its Authorization header. No other part of a request can carry a secret, because URLs are
// logged.
func Identify(r *http.Request, logins *access.Logins) (access.Caller, error) {
	if c, ok := InProcessCaller(r); ok {
		return c, nil
	}
	key, hasKey := endpoint.PeerKey(r.TLS)
	values := r.Header.Values("Authorization")
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case hasKey:
	case len(values) == 0 && !OnHTTPS(r):
		return access.Caller{}, NotAllowed("no key was shown: use a context file, send its key as a TLS client " +
			"certificate, or send a token in the header Authorization: Bearer TOKEN")
	case len(values) == 1 && strings.EqualFold(scheme, "Basic"):
		if c, err := loginBasic(r, logins); c.Who.Token == "" {
			return c, err
		}
		fallthrough // a browser may remember the token of a Basic login below /api/, and send it by itself
	case len(values) > 1 || !strings.EqualFold(scheme, "Bearer"):
		return access.Caller{}, Refuse(http.StatusUnauthorized, wire.NotAllowed,
			"send one header Authorization: Bearer TOKEN")
	}
	c, err := logins.Check(r.Context(), access.Credential{Key: key, Token: token})
	return c, refuseDenial(err)
}

// IdentifyBasic returns the client whose name and secret are the Basic login of a request to the https or the loopback
// port. On the latter, where everybody is an admin anyway, it also accepts RabbitMQ's default login.
func IdentifyBasic(r *http.Request, logins *access.Logins) (access.Caller, error) {
	name, secret, _ := r.BasicAuth()
	if !OnHTTPS(r) && name == "guest" && secret == "guest" {
		return access.Caller{Who: access.Loopback()}, nil
	}
	return loginBasic(r, logins)
}

// loginBasic gives every wrong login the same answer.
func loginBasic(r *http.Request, logins *access.Logins) (access.Caller, error) {
	name, secret, given := r.BasicAuth()
	if !given {
		return access.Caller{}, refuseBasic("")
	}
	c, err := logins.Login(r.Context(), r.RemoteAddr, name, secret)
	if !errors.As(err, new(*access.Denial)) {
		return c, refuseDenial(err)
	}
	return access.Caller{}, refuseBasic(fmt.Sprintf("user %.128q: %s", name, access.Explain(err)))
}

func refuseBasic(cause string) *Refusal {
	no := Refuse(http.StatusUnauthorized, wire.NotAllowed, "log in with Basic authentication: the user is a client's "+
		"name, and the password is its password or one of its tokens; `weida client token add` makes one")
	no.Logged = cause
	return no
}

// Principal returns the caller's current rights, or a *Refusal if its key or token has been revoked.
func (c *Call) Principal() (access.Principal, error) {
	who, err := c.Caller.Principal()
	return who, refuseDenial(err)
}

// May returns a *Refusal unless the caller has a permission now.
func (c *Call) May(n Need, name string) error { return refuseDenial(c.Caller.May(n.Check, name)) }

// Authorize is May for a request that has just arrived. It may wait for the registry.
func (c *Call) Authorize(n Need, name string) error {
	return refuseDenial(access.Authorize(c.Context(), c.Caller, n.Check, name))
}

// refuseDenial converts an *access.Denial into a *Refusal, and returns any other error as it is.
func refuseDenial(err error) error {
	switch d, denied := errors.AsType[*access.Denial](err); {
	case errors.Is(err, access.ErrRestoring), errors.Is(err, access.ErrBusy):
		return Refuse(http.StatusServiceUnavailable, wire.NotReady, "%v", err)
	case !denied:
		return err
	case d.BadToken:
		no := Refuse(http.StatusUnauthorized, wire.NotAllowed, "%s", d.Why)
		no.Logged = d.Secret
		return no
	default:
		return NotAllowed("%s", d.Why)
	}
}
