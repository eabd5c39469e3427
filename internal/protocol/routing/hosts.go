package routing

const (
	// DefaultHostPattern is the permission for every name in the default virtual host. Such a name has no slash. The
	// pattern leaves out the nodes' reply queues.
	DefaultHostPattern = "*@/"
	// ReplyQueuePrefix begins the name of a node's queue for direct reply-to, which is in no virtual host.
	ReplyQueuePrefix = "amq.replies-"
)
