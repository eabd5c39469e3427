package routing

import "strings"

const (
	// DefaultHostPattern is the permission for every name in the default virtual host. Such a name has no slash. The
	// pattern leaves out the nodes' reply queues.
	DefaultHostPattern = "*@/"
	// ReplyQueuePrefix begins the name of a node's queue for direct reply-to, which is in no virtual host.
	ReplyQueuePrefix = "amq.replies-"
)

// IsReplyQueue reports whether a name has the form of a node's queue for direct reply-to: ReplyQueuePrefix and a result
// of rand.Text.
func IsReplyQueue(name string) bool {
	id, found := strings.CutPrefix(name, ReplyQueuePrefix)
	return found && len(id) >= 26 && strings.Trim(id, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// StandardExchanges are those that every virtual host has without a declare.
var StandardExchanges = map[string]Type{
	"amq.direct": Direct, "amq.fanout": Fanout, "amq.topic": Topic, "amq.headers": Headers, "amq.match": Headers,
}
