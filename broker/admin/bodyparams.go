package admin

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"

	"weida/broker/internal/httpapi"
)

// paramsBodyMax is how many bytes of a body are searched for parameters.
const paramsBodyMax = 4096

// refuseParamsInBody guards the changes that have a dry run and read no body. Such a route would ignore a dryRun or a
// count in the body, and change more than its caller has asked for. Any other body is ignored.
func refuseParamsInBody(rt *httpapi.Route, c *httpapi.Call) error {
	isDryRun := func(p httpapi.Param) bool { return p.Name == paramDryRun.Name }
	if rt.Method != http.MethodPost || rt.Body != nil || !slices.ContainsFunc(rt.Params, isDryRun) {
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
	return nil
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
