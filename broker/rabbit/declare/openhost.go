package declare

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// MayOpen reports whether a client may connect to the virtual host with a prefix. Only a user of RabbitMQ's management
// API is ever refused, and only if it has no permission there.
func (d *Declarer) MayOpen(ctx context.Context, who access.Principal, prefix string) (may bool) {
	if who.IsAdmin() || reaches(prefix, who.Permissions.Publish, who.Permissions.Consume, who.Permissions.Admin) {
		return true
	}
	check := func(state *control.State) {
		clients := control.ClientsOf(state).List()
		c := lists.First(clients, func(c control.Client) bool { return c.Metadata.Name == who.Name })
		may = c.Spec.Definition == "" || c.Spec.Role == control.AdminRole || hasPermissionIn(&c.Spec, prefix)
	}
	d.Read(check)
	if !may {
		d.TryCatchUp(ctx) // it may have been granted just now through another node
		d.Read(check)
	}
	return may
}

// reaches reports whether some permissions cover a name with a prefix. Every name can be used in the default host.
func reaches(prefix string, permissions ...[]string) bool {
	return slices.ContainsFunc(slices.Concat(permissions...), func(pattern string) bool {
		if strings.HasSuffix(pattern, routing.DefaultHostPattern) {
			return prefix == ""
		}
		start, isPrefix := strings.CutSuffix(pattern, "*")
		return strings.HasPrefix(pattern, prefix) || (isPrefix && strings.HasPrefix(prefix, start))
	})
}

// hasPermissionIn also counts a written permission that covers no name.
func hasPermissionIn(spec *control.ClientSpec, prefix string) bool {
	x := &spec.Exchanges
	if reaches(prefix, spec.Publish, spec.Consume, spec.Admin, x.Publish, x.Consume, x.Admin) {
		return true
	}
	type permission struct {
		Host string `json:"vhost"`
	}
	var user struct {
		Permissions []permission `json:"permissions"`
	}
	_ = json.Unmarshal([]byte(spec.Definition), &user) // a damaged record has no permissions
	return slices.ContainsFunc(user.Permissions, func(p permission) bool {
		own, err := rabbitspec.PrefixOf(p.Host)
		return err == nil && own == prefix
	})
}
