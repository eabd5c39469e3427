package broker

import (
	"weida/broker/control"
	"weida/broker/internal/access"
	"weida/broker/internal/clientlimit"
)

// newClientLimits returns the table that enforces the limits of the clients in an access table.
func newClientLimits(clients *access.Table) *clientlimit.Table {
	return clientlimit.NewTable(func(name string) (control.ClientLimits, bool) {
		who := clients.LookupOwner(access.OwnerOf(name))
		return who.Limits, who.Name != ""
	})
}
