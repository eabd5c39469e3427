package sso

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weida/broker/api/status"
	"weida/internal/lists"
)

// WithLogins returns a handler that tells anybody with which issuers people can log in, and passes all other requests
// to page. It lets the web page ask those issuers for tokens through this node.
func (s *Issuers) WithLogins(page http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.EscapedPath(); {
		case path == status.LoginPath && (r.Method == http.MethodGet || r.Method == http.MethodHead):
			w.Header().Set("Cache-Control", "no-store")
			w.Header().Set("X-Content-Type-Options", "nosniff")
			writeJSON(w, http.StatusOK, status.LoginProviders{Items: s.logins()})
		case strings.HasPrefix(path, relayRoot) && r.Method == http.MethodPost:
			s.relay(w, r)
		default:
			page.ServeHTTP(w, r)
		}
	})
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // an error means that the client has gone
}

func (s *Issuers) logins() []status.LoginProvider {
	logins := []status.LoginProvider{}
	for _, i := range s.current().issuers {
		if login := i.Spec.Login; login.ClientID != "" {
			logins = append(logins, status.LoginProvider{
				Name: i.Metadata.Name, URL: i.Spec.URL, Audience: i.Spec.Audience, CA: i.Spec.CA, ClientID: login.ClientID,
				Scopes: i.scopes(), Parameters: login.Parameters, Endpoints: i.Endpoints, Relay: i.relayPath(i.consoleClient()),
				Device: status.LoginClient{ClientID: login.DeviceClientID, Relay: i.relayPath(i.deviceClient())},
			})
		}
	}
	return logins
}

// scopes returns those that a login asks for.
func (i *trusted) scopes() []string {
	return lists.AppendNew(slices.Clone(i.Spec.Login.Scopes), "openid")
}

// Origins returns those to which the page sends requests during a login or a logout.
func (s *Issuers) Origins() (origins []string) {
	for _, login := range s.logins() {
		for _, address := range []string{login.Endpoints.Token, login.Endpoints.Revocation} {
			if u, err := url.Parse(address); err == nil && u.Host != "" {
				origins = lists.AppendNew(origins, "https://"+u.Host)
			}
		}
	}
	return origins
}
