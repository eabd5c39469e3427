package feature

const (
	// Tunnels lets two nodes that cannot reach each other connect through a third.
	Tunnels = 13
	// ExitNotices lets a node tell its peers why it exits.
	ExitNotices = 13
)
