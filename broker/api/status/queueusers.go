package status

import (
	"encoding/hex"
	"time"
)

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

// UsersPageMax is the most subscriptions or producer ids in one response.
const UsersPageMax = 2000

// UserKind is Subscriptions or Producers. It is also the last segment of their path.
type UserKind string

// The kinds of a queue's users.
const (
	Subscriptions UserKind = "subscriptions"
	Producers     UserKind = "producers"
)

// UsersPage selects a part of a list.
type UsersPage struct {
	From  []byte `json:"from"`  // the lowest id; an id need not be UTF-8
	Limit int    `json:"limit"` // 1 to UsersPageMax
}

// NextPage returns the Next of a list whose next page begins with id.
func NextPage(id string) string { return hex.EncodeToString([]byte(id)) }

// EndRequest asks a queue to end one subscription or producer id, or the idle ones.
type EndRequest struct {
	Kind   UserKind      `json:"kind"`
	ID     []byte        `json:"id"`   // empty: all that are not connected, and were idle for at least Idle
	Idle   time.Duration `json:"idle"` // not negative
	DryRun bool          `json:"dryRun"`
}

// EndResponse lists the subscriptions or producer ids that a request has ended, or that a dry run would end.
type EndResponse struct {
	IDs    []string `json:"ids"`
	DryRun bool     `json:"dryRun"`
}
