package access_test

import (
	"testing"

	"weida/broker/access"
	"weida/broker/endpoint"
)

func TestPermissions(t *testing.T) {
	app := access.Principal{Name: "app", Role: endpoint.RoleClient, Permissions: access.Permissions{
		Publish: []string{"orders", "eu.*"}, Consume: []string{"*"},
	}}
	key := endpoint.Fingerprint{1}
	for _, c := range []struct {
		who    access.Principal
		action access.Action
		queue  string
		want   bool
	}{
		{app, access.Publish, "orders", true},
		{app, access.Publish, "orders2", false},
		{app, access.Publish, "eu.orders", true},
		{app, access.Publish, "eu", false},
		{app, access.Publish, "*", false},
		{app, access.Consume, "any", true},
		{app, access.Admin, "orders", false},
		{access.Trusted(key, endpoint.RoleClient), access.Consume, "any", true},
		{access.Trusted(key, endpoint.RoleClient), access.Admin, "any", false},
		{access.Trusted(key, endpoint.RoleAdmin), access.Admin, "any", true},
		{access.Trusted(key, endpoint.RoleNode), access.Publish, "any", false},
		{access.Loopback(), access.Admin, "any", true},
		{access.Principal{}, access.Consume, "", false},
	} {
		if got := c.who.May(c.action, c.queue); got != c.want {
			t.Errorf("%v may %s %q: %v, want %v", c.who, c.action, c.queue, got, c.want)
		}
	}
}

func TestTrustListTakesPrecedence(t *testing.T) {
	trusted, other := endpoint.Fingerprint{1}, endpoint.Fingerprint{2}
	table := access.NewTable(endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{trusted: endpoint.RoleAdmin}))
	changed := table.Changed()
	table.SetClients([]access.Principal{
		{Key: trusted, Name: "a", Role: endpoint.RoleClient}, {Key: other, Name: "b", Role: endpoint.RoleClient},
	})
	select {
	case <-changed:
	default:
		t.Error("the change was not announced")
	}
	if p, ok := table.Lookup(trusted); !ok || !p.IsAdmin() || p.Owner != trusted {
		t.Errorf("the trusted key is %+v", p)
	}
	if p, ok := table.Lookup(other); !ok || p.Name != "b" {
		t.Errorf("the client's key is %+v", p)
	}
	table.SetClients(nil)
	if p, ok := table.Lookup(other); ok {
		t.Errorf("the revoked key is %+v", p)
	}
}
