package admin

import (
	"net/http"
	"regexp"
	"strings"

	"weida/broker/control"
	"weida/broker/internal/access"
	"weida/broker/wire"
)

// tokenKeys are Keys that also know bearer tokens.
type tokenKeys interface {
	// LookupToken returns the principal of the token with a hash, or false if there is none. It never waits.
	LookupToken(hash string) (access.Principal, bool)
}

// identifyBearer returns the holder of the token in a request's Authorization header. No other part of a request can
// carry a token, because URLs are logged.
func (h *handler) identifyBearer(r *http.Request, keys Keys) (caller, error) {
	values := r.Header.Values("Authorization")
	if len(values) == 0 {
		return caller{}, notAllowed("no key was shown: use a context file, send its key as a TLS client certificate, " +
			"or send a token in the header Authorization: Bearer TOKEN")
	}
	scheme, secret, _ := strings.Cut(values[0], " ")
	if len(values) > 1 || !strings.EqualFold(scheme, "Bearer") {
		return caller{}, refuse(http.StatusUnauthorized, wire.NotAllowed, "send one header Authorization: Bearer TOKEN")
	}
	c := caller{keys: keys, tokenHash: control.HashToken(strings.TrimSpace(secret))}
	who, err := c.principal()
	if err != nil {
		h.refresh(r, keys)
		who, err = c.principal()
	}
	if err != nil {
		return caller{}, err
	}
	c.who = who
	return c, nil
}

// bearer is principal for a caller with a token.
func (c caller) bearer() (access.Principal, error) {
	if tokens, ok := c.keys.(tokenKeys); ok {
		if who, ok := tokens.LookupToken(c.tokenHash); ok {
			return who, nil
		}
	}
	return access.Principal{}, refuse(http.StatusUnauthorized, wire.NotAllowed,
		"the token is not known here: it was never added, or it was revoked")
}

var tokenPattern = regexp.MustCompile(control.TokenPrefix + `[A-Z2-7]{16,}`)

// withoutTokens removes the tokens that a caller has put where none belongs, such as the query.
func withoutTokens(text string) string {
	return tokenPattern.ReplaceAllLiteralString(text, control.TokenPrefix+"…")
}

// authority serves the certificate with which an ordinary HTTP client verifies the API port.
func (h *handler) authority(w http.ResponseWriter, _ *call) error {
	write(w, http.StatusOK, pemKind, []byte(h.o.Authority))
	return nil
}

const pemKind = "application/x-pem-file"
