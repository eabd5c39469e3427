package admin

// Subscription is one subscription of a queue, as its leader knows it.
type Subscription struct {
	ID       string `json:"id"`
	Client   string `json:"client"`   // the holder's name, else its key; "" if the queue has not recorded it
	Attached bool   `json:"attached"` // a consumer is connected
	Active   bool   `json:"active"`   // it is attached, and not waiting behind a single active consumer
	// LastActivity is in RFC 3339; "" if the queue has not recorded it.
	LastActivity string  `json:"lastActivity"`
	IdleSeconds  float64 `json:"idleSeconds"`
	Unsettled    uint64  `json:"unsettled"`
}

// Producer is one producer id of a queue, as its leader knows it.
type Producer struct {
	ID        string `json:"id"`
	Client    string `json:"client"` // the holder's name, else its key; "" if the queue has not recorded it
	Connected bool   `json:"connected"`
	// LastActivity is in RFC 3339; "" if the queue has not recorded it.
	LastActivity string  `json:"lastActivity"`
	IdleSeconds  float64 `json:"idleSeconds"`
	NextSeq      uint64  `json:"nextSeq"`
	Messages     uint64  `json:"messages"` // its messages that are still in the queue
}

// SubscriptionList is a queue's subscriptions, sorted by id.
type SubscriptionList struct {
	Items []Subscription `json:"items"`
	Next  string         `json:"next,omitempty"` // the parameter after of the next page; "" on the last
}

// ProducerList is a queue's producer ids, sorted by id.
type ProducerList struct {
	Items []Producer `json:"items"`
	Next  string     `json:"next,omitempty"` // the parameter after of the next page; "" on the last
}
