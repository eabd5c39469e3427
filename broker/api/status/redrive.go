package status

// Redrive asks a queue's leader to move its ready messages back. Queues are named by their uids.
type Redrive struct {
	Queue uint64
	To    uint64 // the queue that gets all messages; 0 sends each to its origin
	// Allowed and Denied are the queues that name Queue as their dead-letter queue, by whether the caller may publish to
	// them.
	Allowed, Denied []uint64
	From            string // selects the messages of one origin
	Start, End      uint64 // offsets; End 0 is the queue's end now
	Count           uint64 // the most messages to move; 0 is no limit
	DryRun          bool
	AllowDrops      bool // the messages may push others out of their target
}

// RedriveResponse says what one request of a redrive did.
type RedriveResponse struct {
	Queue string `json:"queue"`
	Moved uint64 `json:"moved"`
	// Pending counts those of Moved that their target has not confirmed yet. The queue's leader completes their move.
	Pending uint64            `json:"pending"`
	Targets map[string]uint64 `json:"targets"` // Moved, by the name of the target
	Skipped map[string]uint64 `json:"skipped"` // the messages that stay, by reason
	// Unless Done is set, the redrive continues with a request that has Next as start, and the same End.
	Done   bool   `json:"done"`
	Next   uint64 `json:"next"`
	End    uint64 `json:"end"`
	DryRun bool   `json:"dryRun"`
	// Notes has sentences for people about how the targets can lose messages.
	Notes []string `json:"notes,omitempty"`
}

// PurgeResponse says what a purge did, or would do.
type PurgeResponse struct {
	Queue  string `json:"queue"`
	Purged uint64 `json:"purged"` // messages removed
	Left   uint64 `json:"left"`   // messages kept because they are being delivered, or that the history still has
	DryRun bool   `json:"dryRun"`
}

// Hold is the response of POST /v1/queues/NAME/hold.
type Hold struct {
	UID uint64 `json:"uid"` // of the queue
	// Moved counts the messages that have left the queue as dead letters or by a redrive. It stands still during a hold.
	Moved uint64 `json:"moved"`
}
