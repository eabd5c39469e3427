package status

// QueueInfo is the JSON in wire.QueueInfo.
type QueueInfo struct {
	Queue
	// BodyBytes is the size of the present messages without their headers. It is set if the queue has maxLengthBytes.
	BodyBytes uint64 `json:"bodyBytes,omitempty"`
}
