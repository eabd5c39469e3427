package admin

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
)

// paramsBodyMax is how many bytes of a body are searched for parameters.
const paramsBodyMax = 4096

// refuseParamsInBody guards the changes that have a dry run and read no body. Such a route would ignore a dryRun or a
// count in the body, and change more than its caller has asked for. A destructive route refuses any JSON object with
// members, because those may be meant to select. Any other body is ignored.
func refuseParamsInBody(rt *httpapi.Route, c *httpapi.Call) error {
	isDryRun := func(p httpapi.Param) bool { return p.Name == paramDryRun.Name }
	hasDryRun := rt.Method == http.MethodPost && slices.ContainsFunc(rt.Params, isDryRun)
	if rt.Body != nil || (!hasDryRun && !isDestructive(rt)) {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(c.Body, paramsBodyMax))
	if err != nil {
		return httpapi.WrongField("", "the body ended early: %v", err)
	}
	values := bodyValues(body)
	for _, p := range rt.Params {
		_, inQuery := c.Query[p.Name]
		value := values.Get(p.Name)
		unset := value == "" || value == "null" || value == "false" || (value == "0" && isDryRun(p))
		if !inQuery && !unset {
			return httpapi.Bad("this route reads no body; give %s in the query", p.Name)
		}
	}
	if isDestructive(rt) && hasMembers(body) {
		return httpapi.Bad("this route reads no body, so a body cannot limit what it takes; give parameters in the query")
	}
	return nil
}

// isDestructive reports whether a route takes messages, ids or positions out of a queue.
func isDestructive(rt *httpapi.Route) bool {
	action, ofQueue := strings.CutPrefix(rt.Path, "/v1/queues/{name}/")
	return ofQueue && (rt.Method == http.MethodDelete || action == "purge" || action == "redrive")
}

// hasMembers reports whether a body begins as a JSON object with a member. The body may be incomplete.
func hasMembers(body []byte) bool {
	rest, isObject := bytes.CutPrefix(bytes.TrimSpace(body), []byte("{"))
	return isObject && !bytes.HasPrefix(bytes.TrimSpace(rest), []byte("}"))
}

// bodyValues returns the fields of a JSON object or of a form.
func bodyValues(body []byte) url.Values {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(body, &fields); err != nil {
		form, _ := url.ParseQuery(string(body)) // it returns the fields that it can read
		return form
	}
	values := make(url.Values)
	for name, value := range fields {
		values.Set(name, string(bytes.Trim(value, `"`)))
	}
	return values
}
