package admin

import (
	"errors"
	"net/http"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
)

// RabbitMQAPI is RabbitMQ's management API.
type RabbitMQAPI struct {
	// Serve answers a request that was admitted. It is nil if the node does not serve the API.
	Serve func(http.ResponseWriter, *httpapi.Call) error
	// Reword gives a refusal the form that RabbitMQ's clients expect.
	Reword func(*httpapi.Refusal)
}

// WithRabbitMQAPI returns a handler for the https or the loopback port. It passes the requests below /api/ to api,
// and all others to next.
func (p Ports) WithRabbitMQAPI(api RabbitMQAPI, keys access.Keys, next http.Handler) http.Handler {
	h, logins := p.h, loginsTo(keys)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.EscapedPath(), httpapi.RabbitMQPrefix) {
			next.ServeHTTP(w, r)
			return
		}
		h.serve(w, r, func(w *response, c *httpapi.Call) error {
			err := h.serveRabbitMQ(api, logins, w, c)
			if no, ok := errors.AsType[*httpapi.Refusal](err); ok {
				if api.Reword(no); no.Status == http.StatusUnauthorized {
					w.Header().Set("WWW-Authenticate", `Basic realm="RabbitMQ Management"`) // Nagios logs in only for this realm
				}
			}
			return err
		})
	})
}

// serveRabbitMQ admits a request. A browser adds a Basic login by itself, so the origin is checked first. No page needs
// these routes, so a browser may change nothing, and the header X-Weida is not needed.
func (h *handler) serveRabbitMQ(api RabbitMQAPI, logins *access.Logins, w *response, c *httpapi.Call) error {
	r, reasons := c.Request, []string{anotherSite(c.Request)}
	if api.Serve == nil {
		return unknownPath("this node does not serve RabbitMQ's management API; set `rabbitmqAPI: true` in its node file")
	}
	if !httpapi.OnHTTPS(r) {
		reasons = append(reasons, foreignHost(r))
	}
	if !httpapi.Reads(r) && (r.Header["Origin"] != nil || r.Header["Sec-Fetch-Site"] != nil) {
		reasons = append(reasons, "a web page may not make changes through RabbitMQ's management API")
	}
	if err := h.origin.admitUnless(r, reasons...); err != nil {
		return err
	}
	var err error
	if c.Caller, err = httpapi.IdentifyBasic(r, logins); err != nil {
		return err
	}
	if who := c.Caller.Who; !who.IsAdmin() {
		if err := h.clients.begin(r, who.Key); err != nil {
			return err
		}
		defer h.clients.end(who.Key)
	}
	return run(&httpapi.Route{Needs: httpapi.AnyKey, Serve: api.Serve}, w, c)
}
