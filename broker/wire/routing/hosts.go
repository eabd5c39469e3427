package routing

import "strings"

const (
	// DefaultHostPattern is the permission for every name in the default virtual host. Such a name has no slash. The
	// pattern leaves out the nodes' reply queues. In a permission, a prefix may precede it.
	DefaultHostPattern = "*@/"
	// HostDefinition is the type of the Definition of a virtual host.
	HostDefinition = "vhost"
	// ReplyQueuePrefix begins the name of a node's queue for direct reply-to, which is in no virtual host.
	ReplyQueuePrefix = "amq.replies-"
	// DelayQueuePrefix begins the name of the queue in which a delayed exchange keeps its messages.
	DelayQueuePrefix = "amq.delayed:"
)

// HostsOverlap reports whether a name can be in both of two virtual hosts, as with "shop" and "/shop", or "a" and
// "a/b". A name with a slash does not count as one of the default host.
func HostsOverlap(a, b string) bool {
	a, b = strings.Trim(a, "/")+"/", strings.Trim(b, "/")+"/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// IsReplyQueue reports whether a name has the form of a node's queue for direct reply-to: ReplyQueuePrefix and a result
// of rand.Text.
func IsReplyQueue(name string) bool {
	id, found := strings.CutPrefix(name, ReplyQueuePrefix)
	return found && len(id) >= 26 && strings.Trim(id, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// DelayQueue returns the name of the queue of a delayed exchange.
func DelayQueue(exchange string) string { return DelayQueuePrefix + exchange }

// IsDelayQueue reports whether a name is one of DelayQueue.
func IsDelayQueue(name string) bool { return strings.HasPrefix(name, DelayQueuePrefix) }

// IsOwnQueue reports whether a name is that of a queue which the cluster keeps for itself.
func IsOwnQueue(name string) bool { return IsReplyQueue(name) || IsDelayQueue(name) }

// StandardExchanges are those that every virtual host has without a declare.
var StandardExchanges = map[string]Type{
	"amq.direct": Direct, "amq.fanout": Fanout, "amq.topic": Topic, "amq.headers": Headers, "amq.match": Headers,
}

// IsStandardExchange reports whether a full name is that of one of StandardExchanges, in any virtual host.
func IsStandardExchange(full string) bool {
	return StandardExchanges[full[strings.LastIndexByte(full, '/')+1:]] != ""
}

// PrefixIn returns the prefix of the virtual host that a full name belongs to. declaredIn is the field VirtualHost of
// its spec. Without that, the part of the name before its first slash counts as the host.
func PrefixIn(full, declaredIn string) string {
	if declaredIn == "/" {
		return ""
	}
	if declaredIn != "" && strings.HasPrefix(full, declaredIn+"/") {
		return full[:len(declaredIn)+1]
	}
	if host, name, found := strings.Cut(full, "/"); found && host != "" && name != "" {
		return full[:len(host)+1]
	}
	return ""
}
