package rabbitapi

import (
	"cmp"
	"net/http"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/wire"
)

// Reword gives a refusal the body that RabbitMQ's clients expect.
func Reword(no *httpapi.Refusal) {
	words := map[int]string{
		http.StatusNotFound: "Object Not Found", http.StatusUnauthorized: "not_authorized",
		http.StatusForbidden: "not_authorized",
	}
	body := struct {
		Error  string `json:"error"`
		Reason string `json:"reason"`
		Detail string `json:"detail,omitzero"`
	}{Reason: no.Detail}
	body.Error = cmp.Or(words[no.Status], strings.ToLower(strings.ReplaceAll(http.StatusText(no.Status), " ", "_")))
	if no.Status == http.StatusNotFound && no.Code == wire.NoSuchResource {
		body.Detail = no.Detail
		body.Reason = "Not Found" // the topology operator compares it
	}
	no.Answer = httpapi.Encode(body)
}

func notFound(kind, name string) error {
	return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "there is no %s %s", kind, httpapi.Quoted(name))
}

func unavailable(format string, args ...any) error {
	return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, format, args...)
}

// commands has what does the job of a route that is not served. A key is the method or *, and the first segment of
// the path.
var commands = map[string]string{
	"* channels":         "weida get connections",
	"DELETE connections": "weida close connection",
	"* connections":      "weida get connections",
	"* federation-links": "weida get connectors",
	"* health":           "weida check",
	"* nodes":            "weida get nodes",
	"* parameters":       "weida apply",
	"GET parameters":     "weida get connectors",
	"* rebalance":        "weida cluster rebalance",
	"* shovels":          "weida get connectors",
}

// unsupported refuses a route that is not served. A change never gets 404, which tools take for a deletion that is
// done.
func unsupported(method string, segments []string) error {
	command := cmp.Or(commands[method+" "+segments[0]], commands["* "+segments[0]], "weida --help")
	no := httpapi.Refuse(http.StatusNotFound, wire.BadRequest,
		"weida serves only a part of RabbitMQ's management API, and not %s %s; use `%s`", status.Clip(method),
		status.Clip(httpapi.RabbitMQPrefix+strings.Join(segments, "/")), command)
	if method != http.MethodGet {
		no.Status, no.Allow = http.StatusMethodNotAllowed, "GET, HEAD"
	}
	return no
}
