package harm

import (
	"encoding/json"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// IsProtected reports whether a Definition is a virtual host that must not be deleted.
func IsProtected(d *control.DefinitionSpec) bool {
	var host struct {
		Protected bool `json:"protected_from_deletion"`
	}
	_ = json.Unmarshal([]byte(d.Value), &host) // a value of another type protects nothing
	return d.Type == routing.HostDefinition && host.Protected
}
