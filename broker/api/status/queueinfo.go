package status

// QueueInfo is the JSON in wire.QueueInfo.
type QueueInfo struct {
	Queue
	// BodyBytes is the size of the present messages without their headers. It is set if the queue has maxLengthBytes.
	BodyBytes uint64 `json:"bodyBytes,omitempty"`
	// Drops is set if the queue has a maximum length.
	Drops Drops `json:"drops,omitzero"`
}

// Drops counts the messages that a queue's maximum length has dropped.
type Drops struct {
	// Deleted is Live.Dropped.
	Deleted uint64 `json:"deleted"`
	// All includes those that have become dead letters. It is comparable only within one Term, and unknown if that is 0.
	All  uint64 `json:"all"`
	Term uint64 `json:"term"`
}
