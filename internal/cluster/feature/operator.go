package feature

// These options of an operator's requests travel between nodes.
const (
	// RepeatedConditions lets a search have several texts and patterns.
	RepeatedConditions = 10
	// AllowDrops lets a move or a redrive push messages out of its target.
	AllowDrops = 10
	// AskQueue lets a replay check its target without the admin API.
	AskQueue = 10
)
