// Package access knows who is calling, and what that caller may do. A Table merges the node file's trust list with the
// Client resources. Logins turn a key or a token into a Caller, and Watch ends its work when it is revoked.
//
// Logins, permissions and the limits of a client belong in this folder, for all protocols. The subfolders are
// clientlimit (rates and connections), passwordcheck and sso (the tokens of identity providers).
package access

import (
	"fmt"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire/routing"
)

// Action is something that a principal does with a queue. No action implies another.
type Action string

// The actions.
const (
	Publish Action = "publish" // send messages, and retire producer ids
	Consume Action = "consume" // receive, settle and peek at messages, and delete subscriptions
	Admin   Action = "admin"   // create, change, purge and delete the queue
)

// RoleViewer is a role that only a Client resource can have. It has no permission on any queue.
const RoleViewer endpoint.Role = control.ViewerRole

// Permissions list the queues or exchanges for each action. An entry is a name, or a prefix followed by "*".
type Permissions struct {
	Publish, Consume, Admin []string
}

// Principal is the holder of a key, with its rights. The zero value may do nothing. Its lists must not be changed.
type Principal struct {
	// Key is zero on the loopback port. A Client resource without a key has its Owner here, which equals no key.
	Key  endpoint.Fingerprint
	Name string // of the Client resource; empty for a key of the trust list
	Role endpoint.Role
	// Owner is the identity that producer ids are bound to. For a Client resource it stays the same when the key is
	// rotated. For a key of the trust list it is the key.
	Owner endpoint.Fingerprint
	// Permissions apply to the role client. The role admin has all of them.
	Permissions Permissions
	// Exchanges are the permissions of the role client on exchanges. A key of the trust list has none.
	Exchanges Permissions
	// Monitors lets the role client see all that a viewer sees.
	Monitors bool
	// RabbitMQUser is control.ClientSpec.IsRabbitMQUser.
	RabbitMQUser bool
	// Limits are those of a Client resource.
	Limits control.ClientLimits
	// Tokens are the bearer tokens of a Client resource.
	Tokens []control.Token
	// Token is the name of the token that the principal was looked up by, or "".
	Token string
	// Passwords are those of a Client resource. ByPassword says that the principal has shown one.
	Passwords  []control.Password
	ByPassword bool
	// Subject is the holder of the signed token that the principal has shown, or "".
	Subject string
	// End is when the token that the principal has shown expires. It is zero if that never happens.
	End time.Time
}

// Loopback returns the principal of a request on the loopback admin port.
func Loopback() Principal { return Principal{Role: endpoint.RoleAdmin} }

var allQueues = []string{"*"}

// Trusted returns the principal of a key in the trust list. The role client may publish and consume on every queue.
func Trusted(key endpoint.Fingerprint, role endpoint.Role) Principal {
	p := Principal{Key: key, Role: role, Owner: key}
	if role == endpoint.RoleClient {
		p.Permissions = Permissions{Publish: allQueues, Consume: allQueues}
	}
	return p
}

// IsAdmin reports whether the principal may administer the cluster.
func (p Principal) IsAdmin() bool { return p.Role == endpoint.RoleAdmin }

// SeesStatus reports whether the principal may read the status of the cluster and of all its resources.
func (p Principal) SeesStatus() bool { return p.IsAdmin() || p.Role == RoleViewer || p.Monitors }

// SeesConsumersOf reports whether the principal may know the consumers of a queue that are not its own.
func (p Principal) SeesConsumersOf(queue string) bool { return p.SeesStatus() || p.May(Admin, queue) }

// May reports whether the principal may do the action with a queue of that name, whether or not the queue exists. No
// client's permissions cover a node's queue for replies, or the queue of a delayed exchange.
func (p Principal) May(a Action, queue string) bool {
	return p.IsAdmin() || p.Role == endpoint.RoleClient && p.Permissions.allow(a, queue) &&
		(p.Key == ExchangeKey || !routing.IsOwnQueue(queue))
}

// MayExchange is May for an exchange. Publish sends messages through it, Consume binds targets to it, and Admin creates
// it, deletes it, or makes it the target of a binding.
func (p Principal) MayExchange(a Action, exchange string) bool {
	return p.IsAdmin() || p.Role == endpoint.RoleClient && p.Exchanges.allow(a, exchange)
}

// MayBindByPublish reports whether the principal may bind a queue or an exchange without the permission admin on it.
func (p Principal) MayBindByPublish(target string) bool {
	return p.RabbitMQUser && p.MayExchange(Publish, target) && !routing.IsOwnQueue(target)
}

func (p Permissions) allow(a Action, name string) bool {
	var patterns []string
	switch a {
	case Publish:
		patterns = p.Publish
	case Consume:
		patterns = p.Consume
	case Admin:
		patterns = p.Admin
	}
	return control.Covers(patterns, name)
}

// String names the principal for logs and errors.
func (p Principal) String() string {
	switch {
	case p.Token != "":
		return fmt.Sprintf("client %s (token %s)", p.Name, p.Token)
	case p.Subject != "":
		return fmt.Sprintf("client %s (subject %q)", p.Name, p.Subject)
	case p.ByPassword:
		return fmt.Sprintf("client %s (password)", p.Name)
	case p.Name != "" && p.Key == p.Owner:
		return "client " + p.Name
	case p.Name != "":
		return fmt.Sprintf("client %s (%v)", p.Name, p.Key)
	case p.Key != endpoint.Fingerprint{}:
		return fmt.Sprintf("key %v", p.Key)
	case p.IsAdmin():
		return "loopback"
	}
	return "nobody"
}
