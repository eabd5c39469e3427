package broker

import (
	"weida/broker/access"
	"weida/broker/access/clientlimit"
	"weida/broker/control"
)

// newClientLimits returns the table that enforces the limits of the clients in an access table.
func newClientLimits(clients *access.Table) *clientlimit.Table {
	return clientlimit.NewTable(func(name string) (control.ClientLimits, bool) {
		who := clients.LookupOwner(access.OwnerOf(name))
		return who.Limits, who.Name != ""
	})
}
