package status

import (
	"fmt"
	"time"
)

// Pause describes the pause of a queue.
type Pause struct {
	Seconds     float64 `json:"seconds"`               // since it began
	LeftSeconds float64 `json:"leftSeconds,omitempty"` // until it ends; 0 if only a resume ends it
	Ownerless   bool    `json:"ownerless,omitempty"`   // only the pause keeps this auto-delete queue
}

// String describes the pause for people.
func (p *Pause) String() string {
	rounded := func(seconds float64) time.Duration {
		return time.Duration(seconds * float64(time.Second)).Round(time.Second)
	}
	if p.LeftSeconds == 0 {
		return fmt.Sprintf("paused for %v, until `weida resume`", rounded(p.Seconds))
	}
	return fmt.Sprintf("paused for %v; it resumes in %v", rounded(p.Seconds), rounded(p.LeftSeconds))
}

// PauseRequest asks a queue's leader to pause or resume it.
type PauseRequest struct {
	Resume bool          `json:"resume,omitempty"`
	For    time.Duration `json:"for,omitempty"` // 0 pauses until a resume
	DryRun bool          `json:"dryRun,omitempty"`
}

// PauseResponse is the response of POST /v1/queues/NAME/pause and /resume.
type PauseResponse struct {
	Queue     string   `json:"queue"`
	WasPaused bool     `json:"wasPaused"`
	Unsettled uint64   `json:"unsettled"` // messages that consumers still hold
	Notes     []string `json:"notes"`     // sentences for people about what goes on during the pause
	DryRun    bool     `json:"dryRun"`
}

// CloseConsumerRequest is the body of POST /v1/queues/NAME/close-consumer.
type CloseConsumerRequest struct {
	// Holder is a subscription id. A consumer tag, a connection's name or an address will do if only one consumer has it.
	Holder string `json:"holder"`
	// From narrows the choice to a consumer with this address. Of a client's leases, it selects those of that address.
	From string `json:"from,omitempty"`
}

// CloseConnectionRequest is the body of POST /v1/amqp/connections/close.
type CloseConnectionRequest struct {
	// Name is NODE/ID. A connection's address or name will do if only one connection has it.
	Name   string `json:"name"`
	Reason string `json:"reason,omitempty"` // for the client
	// From is the address that its client must have, or "". A node that restarts gives its ids out again.
	From string `json:"from,omitempty"`
}

// CloseResponse says what closing a consumer or a connection did, or would do.
type CloseResponse struct {
	Name        string `json:"name"`        // the subscription id, or NODE/ID
	Description string `json:"description"` // of its client, for people
	Returned    uint64 `json:"returned"`    // messages that it held
	// TemporaryQueues are deleted with their messages: exclusive ones at once, and auto-delete ones unless another
	// consumer comes first.
	TemporaryQueues []string `json:"temporaryQueues"`
	// UnreachedQueues have a maximum length, and their leader does not answer. They get the connection's messages back
	// as after a lost connection, and drop those that do not fit.
	UnreachedQueues []string `json:"unreachedQueues,omitempty"`
	DryRun          bool     `json:"dryRun"`
}

// CandidatesMax limits the consumers or connections that the refusal of an ambiguous name lists.
const CandidatesMax = 5

// DescribeClient describes a consumer or a connection. It leaves out what is empty.
func DescribeClient(client, from, connection, tag string) string {
	text := "client " + client
	if from != "" {
		text += " from " + from
	}
	if connection != "" {
		text += fmt.Sprintf(", connection %q", connection)
	}
	if tag != "" {
		text += fmt.Sprintf(", consumer tag %q", tag)
	}
	return text
}

// SearchQuery asks a queue's leader for the messages that meet all conditions.
type SearchQuery struct {
	Group    []byte   `json:"group,omitempty"`
	Headers  [][]byte `json:"headers,omitempty"`  // each is KEY=VALUE
	Contains []byte   `json:"contains,omitempty"` // a part of the body
	Matches  string   `json:"matches,omitempty"`  // a regular expression that matches a part of the body
	From     uint64   `json:"from,omitempty"`     // the lowest offset
	End      uint64   `json:"end,omitempty"`      // the offset after the highest one; 0 is the queue's end now
	Count    int      `json:"count"`              // the most offsets to return

	// These are further conditions like Contains and Matches.
	AlsoContains [][]byte `json:"alsoContains,omitempty"`
	AlsoMatches  []string `json:"alsoMatches,omitempty"`
}

// AddBodyConditions adds texts that a body must contain, and patterns that it must match.
func (q *SearchQuery) AddBodyConditions(contains, matches []string) {
	for _, text := range contains {
		if len(q.Contains) == 0 {
			q.Contains = []byte(text)
		} else if text != string(q.Contains) {
			q.AlsoContains = append(q.AlsoContains, []byte(text))
		}
	}
	for _, text := range matches {
		if q.Matches == "" {
			q.Matches = text
		} else if text != q.Matches {
			q.AlsoMatches = append(q.AlsoMatches, text)
		}
	}
}

// BodyConditions returns all texts and all patterns.
func (q *SearchQuery) BodyConditions() (contains, matches []string) {
	if len(q.Contains) > 0 {
		contains = []string{string(q.Contains)}
	}
	for _, text := range q.AlsoContains {
		contains = append(contains, string(text))
	}
	if q.Matches != "" {
		matches = []string{q.Matches}
	}
	return contains, append(matches, q.AlsoMatches...)
}

// SearchCountMax limits the offsets in a SearchResult.
const SearchCountMax = 10_000

// SearchResult is the response of GET /v1/queues/NAME/search.
type SearchResult struct {
	Offsets []uint64 `json:"offsets"`
	// Places has three numbers for each offset if the queue has messages of a delayed exchange. The messages join the
	// queue in the order of those lists, and then of their offsets. A second number above Arrivals of the first answer
	// with places counts as one more than that.
	Places   [][]int64 `json:"places,omitempty"`
	Arrivals uint64    `json:"arrivals,omitempty"`
	// UID and Term let a Selection prove that the offsets still name the same messages.
	UID  uint64 `json:"uid"`
	Term uint64 `json:"term"`

	Searched   uint64 `json:"searched"`   // messages that were examined
	Partial    uint64 `json:"partial"`    // of Searched: those without a match whose body is too long to be read whole
	Unreadable uint64 `json:"unreadable"` // of Searched: those that are damaged
	// Unless Done is set, the search continues with a request that has Next as from, and the same End.
	Done bool   `json:"done"`
	Next uint64 `json:"next"`
	End  uint64 `json:"end"`
}

// SelectionMax limits the offsets in a Selection.
const SelectionMax = 256

// Selection is the body of POST /v1/queues/NAME/remove and /move.
type Selection struct {
	Offsets []uint64 `json:"offsets"`
	// UID and Term are those of the search that has found the offsets. The term of a message will do too. Without a term,
	// an offset is refused if a data-loss event that is not acknowledged may have reused it.
	UID  uint64 `json:"uid,omitempty"`
	Term uint64 `json:"term,omitempty"`
	// SkipGone and SkipHeld leave out such messages. Otherwise one of them refuses the whole request.
	SkipGone bool `json:"skipGone,omitempty"`
	SkipHeld bool `json:"skipHeld,omitempty"`
	// AllowDrops lets a move push messages out of its target.
	AllowDrops bool `json:"allowDrops,omitempty"`
	// EarlierCount and EarlierBytes are for the dry run of a move in parts. They are the sums of the answers to the
	// earlier parts, for which the target needs room too.
	EarlierCount uint32 `json:"earlierCount,omitempty"`
	EarlierBytes uint64 `json:"earlierBytes,omitempty"`
}

// SelectionRequest asks a queue's leader to remove or move messages.
type SelectionRequest struct {
	Selection
	To     uint64 `json:"to,omitempty"` // the uid of the queue that gets the messages; 0 removes them
	DryRun bool   `json:"dryRun,omitempty"`
}

// SelectionResponse says what a removal or a move did, or would do.
type SelectionResponse struct {
	Queue string `json:"queue"`
	To    string `json:"to,omitempty"`
	Count uint64 `json:"count"` // messages that were removed or moved
	// Pending counts those of Count that the target has not confirmed yet. The queue's leader completes their move.
	Pending uint64 `json:"pending,omitempty"`
	Gone    uint64 `json:"gone"` // left out because of SkipGone
	Held    uint64 `json:"held"` // left out because of SkipHeld
	DryRun  bool   `json:"dryRun"`
	// Bytes is what the messages of a dry run would add to a target that limits its bytes.
	Bytes uint64 `json:"bytes,omitempty"`
	// Notes has sentences for people about how the target of a move can lose messages.
	Notes []string `json:"notes,omitempty"`
}

// ReasonPaused is the reason of the notice about a paused queue.
const ReasonPaused = "Paused"

// pauseNotices lists the paused queues. A pause is an operator's choice, so it does not make the cluster unhealthy.
func pauseNotices(views []*view) (list []Notice) {
	for _, v := range views {
		if g := v.leader; g != nil && g.Live != nil && g.Live.Pause != nil {
			list = append(list, Notice{Object: v.name, State: "paused", Reason: ReasonPaused, Message: g.Live.Pause.String()})
		}
	}
	return list
}
