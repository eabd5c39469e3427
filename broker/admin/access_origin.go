package admin

import (
	"cmp"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// Header must be present on every request that changes something. A browser does not let another site's page send it.
const Header = "X-Weida"

// browserHeaders are added by a browser to a page's requests. Only the node's own page may send a change with them.
var browserHeaders = []string{"Origin", "Cross-Origin", "Sec-Fetch-Site"}

// originCheck refuses requests that a web page could have sent, by DNS rebinding or from another site.
type originCheck struct {
	log *slog.Logger
	now func() time.Time

	mu       sync.Mutex
	refused  uint64 // requests refused in total
	loggedAt time.Time
	unlogged int // refusals since the last log line
}

// admit returns a refusal for a request that the loopback port must not serve.
func (d *originCheck) admit(r *http.Request) error {
	return d.admitUnless(r, foreignHost(r), unmarkedChange(r))
}

// admitUnless refuses a request for the first reason that is not empty.
func (d *originCheck) admitUnless(r *http.Request, reasons ...string) error {
	why := cmp.Or(reasons...)
	if why == "" {
		return nil
	}
	d.logRefusal(r, why)
	return httpapi.Refuse(http.StatusForbidden, wire.BadRequest, "%s", why)
}

// foreignHost returns a reason to refuse a request that is not addressed to the loopback interface, or "".
func foreignHost(r *http.Request) string {
	if loopback(r.Host) {
		return ""
	}
	return "the host " + httpapi.Quoted(r.Host) + " is not the loopback interface: use localhost, 127.0.0.1 or [::1]"
}

// unmarkedChange returns a reason to refuse a change that a web page could have sent, or "".
func unmarkedChange(r *http.Request) string {
	if httpapi.Reads(r) {
		return ""
	}
	for _, h := range slices.Backward(browserHeaders) {
		if _, ok := r.Header[h]; ok && !fromOwnPage(r) {
			return "a change must not carry the header " + h + ": only the node's own web page may make changes"
		}
	}
	if len(r.Header[Header]) != 1 || r.Header.Get(Header) != "1" {
		return "a change has to carry the header " + Header + ": 1"
	}
	return ""
}

// fromOwnPage reports whether a browser has sent a change for a page that this port served. A script can set neither
// Origin nor Sec-Fetch-Site.
func fromOwnPage(r *http.Request) bool {
	if !slices.Equal(r.Header["Sec-Fetch-Site"], []string{"same-origin"}) {
		return false
	}
	if r.TLS == nil {
		return slices.Equal(r.Header["Origin"], []string{"http://" + r.Host})
	}
	// A reverse proxy may change Host. Origin need not match it if the credential is a token, because a browser never
	// adds a token by itself.
	_, showsKey := endpoint.PeerKey(r.TLS)
	return !showsKey || slices.Equal(r.Header["Origin"], []string{"https://" + r.Host})
}

// anotherSite returns a reason to refuse a request that a browser sent for a page of another site, or "". A browser
// shows a client certificate to a node whichever page asks.
func anotherSite(r *http.Request) string {
	site := r.Header.Get("Sec-Fetch-Site")
	if site == "same-origin" || site == "none" || site == "" && len(r.Header["Origin"]) == 0 {
		return ""
	}
	return "a web page of another site may not use this port"
}

// logRefusal counts a refusal, and logs at most one line a second.
func (d *originCheck) logRefusal(r *http.Request, why string) {
	d.mu.Lock()
	d.refused++
	d.unlogged++
	now := d.now()
	n := d.unlogged
	due := now.Sub(d.loggedAt) >= time.Second
	if due {
		d.loggedAt, d.unlogged = now, 0
	}
	d.mu.Unlock()
	if due {
		d.log.Warn("admin request turned away", "from", r.RemoteAddr, "method", status.Clip(r.Method),
			"path", status.Clip(withoutTokens(r.URL.EscapedPath())), "why", why, "count", n)
	}
}

// count returns the number of refused requests.
func (d *originCheck) count() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.refused
}

// loopback says whether a Host header, with or without a port, names the loopback interface.
func loopback(host string) bool {
	if h, port, err := net.SplitHostPort(host); err == nil {
		if strings.Trim(port, "0123456789") != "" {
			return false
		}
		host = h
	} else if inner, ok := strings.CutPrefix(host, "["); ok {
		if host, ok = strings.CutSuffix(inner, "]"); !ok {
			return false
		}
	}
	if strings.EqualFold(host, "localhost") {
		return true
	}
	a, err := netip.ParseAddr(host)
	return err == nil && a.Zone() == "" && a.Unmap().IsLoopback()
}
