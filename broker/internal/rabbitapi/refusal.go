package rabbitapi

import (
	"cmp"
	"net/http"
	"strings"

	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/status"
)

// Reword gives a refusal the body that RabbitMQ's clients expect.
func Reword(no *httpapi.Refusal) {
	words := map[int]string{
		http.StatusNotFound: "Object Not Found", http.StatusUnauthorized: "not_authorized",
		http.StatusForbidden: "not_authorized",
	}
	no.Answer = httpapi.Encode(struct {
		Error  string `json:"error"`
		Reason string `json:"reason"`
	}{cmp.Or(words[no.Status], strings.ToLower(strings.ReplaceAll(http.StatusText(no.Status), " ", "_"))), no.Detail})
}

func notFound(kind, name string) error {
	return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "there is no %s %s", kind, httpapi.Quoted(name))
}

func unavailable(format string, args ...any) error {
	return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, format, args...)
}

// commands has what does the job of a route that is not served. A key is the method or *, the first segment of the
// path, and optionally the last.
var commands = map[string]string{
	"DELETE bindings":        "weida unbind",
	"GET bindings":           "weida describe exchange",
	"POST bindings":          "weida bind",
	"* channels":             "weida get connections",
	"DELETE connections":     "weida close connection",
	"* connections":          "weida get connections",
	"GET definitions":        "weida export",
	"POST definitions":       "weida import rabbitmq",
	"DELETE exchanges":       "weida delete exchange",
	"GET exchanges":          "weida describe exchange",
	"POST exchanges publish": "weida pub",
	"PUT exchanges":          "weida create exchange",
	"* federation-links":     "weida get connectors",
	"* health":               "weida check",
	"* nodes":                "weida get nodes",
	"* parameters":           "weida apply",
	"GET parameters":         "weida get connectors",
	"* permissions":          "weida client add",
	"GET permissions":        "weida get clients",
	"* policies":             "weida apply",
	"GET policies":           "weida get queuedefaults",
	"* queues":               "weida apply",
	"DELETE queues":          "weida delete queue",
	"GET queues":             "weida describe queue",
	"POST queues get":        "weida peek",
	"PUT queues":             "weida create queue",
	"* rebalance":            "weida cluster rebalance",
	"* shovels":              "weida get connectors",
	"DELETE users":           "weida client revoke",
	"GET users":              "weida get clients",
	"PUT users":              "weida client add",
	"* vhosts":               "weida client add",
	"GET vhosts permissions": "weida get clients",
}

// unsupported refuses a route that is not served. A change never gets 404, which tools take for a deletion that is
// done.
func unsupported(method string, segments []string) error {
	first, last := segments[0], segments[len(segments)-1]
	command := cmp.Or(commands[method+" "+first+" "+last], commands[method+" "+first], commands["* "+first],
		"weida --help")
	no := httpapi.Refuse(http.StatusNotFound, wire.BadRequest,
		"weida serves only a part of RabbitMQ's management API, and not %s %s; use `%s`", status.Clip(method),
		status.Clip(Prefix+strings.Join(segments, "/")), command)
	if method != http.MethodGet {
		no.Status, no.Allow = http.StatusMethodNotAllowed, "GET, HEAD"
	}
	return no
}
