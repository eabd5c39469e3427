package status

// Caller is the response of GET /v1/whoami.
type Caller struct {
	// Name is that of the Client resource. It is the fingerprint for another key, and "loopback" on the loopback port.
	Name        string      `json:"name"`
	Role        string      `json:"role"`
	Permissions Permissions `json:"permissions"`
	// Exchanges are the permissions on exchanges. The role client has none unless its spec lists some.
	Exchanges Permissions `json:"exchanges,omitzero"`
	Messages  bool        `json:"messages"` // this port serves the message routes
	// SeesStatus says that the role client also sees all that a viewer sees.
	SeesStatus bool `json:"seesStatus,omitzero"`
}

// Permissions list the queues or exchanges for each action. An entry is a name, or a prefix followed by "*".
type Permissions struct {
	Publish []string `json:"publish"`
	Consume []string `json:"consume"`
	Admin   []string `json:"admin"`
}

// AllPermissions returns the permissions of the role admin.
func AllPermissions() Permissions {
	return Permissions{Publish: []string{"*"}, Consume: []string{"*"}, Admin: []string{"*"}}
}
