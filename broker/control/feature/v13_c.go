package feature

const (
	// PlacementKeys lets a policy have the keys member-placement-tag and consumer-disconnected-timeout.
	PlacementKeys = 13
	// CountedQueues lets a node tell how many queues each point of its charts covers.
	CountedQueues = 13
)
