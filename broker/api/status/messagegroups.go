package status

// MessageGroupsMax limits the groups in a MessageGroupList.
const MessageGroupsMax = 1000

// MessageGroupList is the answer of GET /v1/queues/NAME/message-groups.
type MessageGroupList struct {
	Items []MessageGroup `json:"items"`
	Total int            `json:"total"` // the number of all groups of the queue
}

// MessageGroup is a message group that has messages.
type MessageGroup struct {
	Name      string `json:"name"`      // bytes that are not UTF-8 are replaced
	Waiting   uint64 `json:"waiting"`   // its messages that no consumer has
	Blocked   uint64 `json:"blocked"`   // of Waiting: those that wait for earlier ones
	Unsettled uint64 `json:"unsettled"` // its messages that consumers have

	// These describe its oldest message.
	Offset           uint64  `json:"offset"`
	OldestAgeSeconds float64 `json:"oldestAgeSeconds"`
	Attempts         uint64  `json:"attempts,omitempty"`     // that have failed, unless it is under delivery
	DelaySeconds     float64 `json:"delaySeconds,omitempty"` // until its delay or backoff ends
	LastError        string  `json:"lastError,omitempty"`    // what a worker has reported last

	// Holder has held a message of the group longest. Its names are empty unless the caller may know them.
	Holder *Holder `json:"holder,omitempty"`
}

// MessageGroupsQuery chooses the groups of a MessageGroupList.
type MessageGroupsQuery struct {
	BacklogQuery
	Limit  int    `json:"limit"`
	Oldest bool   `json:"oldest"`         // the oldest come first, and otherwise the deepest
	Name   []byte `json:"name,omitempty"` // of the only group to list
}
