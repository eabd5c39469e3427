package status

import (
	"fmt"
	"time"
)

// HoldersMax limits the holders in a Backlog.
const HoldersMax = 100

// Backlog says why a queue's messages are still in it. It is the answer of GET /v1/queues/NAME/backlog.
type Backlog struct {
	Reasons []string `json:"reasons"` // sentences for people; none if the queue is empty
	Holders []Holder `json:"holders"` // the one that has held a message longest comes first
	// OtherHolders counts those that are beyond HoldersMax, or that the caller may not know.
	OtherHolders int `json:"otherHolders"`
}

// Holder is a consumer with unsettled messages. The leases of one client from one address count as one holder.
type Holder struct {
	Subscription string  `json:"subscription"`
	Client       string  `json:"client"` // as in Subscription
	From         string  `json:"from"`   // the client's address; "" if the leader has not learned it
	State        string  `json:"state"`  // connected, stalled, disconnected or leased
	Messages     uint64  `json:"messages"`
	Offset       uint64  `json:"offset"`      // of the message that it has held longest
	HeldSeconds  float64 `json:"heldSeconds"` // for how long
	// Connection and Tag are the connection's name and the consumer tag of an AMQP consumer.
	Connection string `json:"connection,omitempty"`
	Tag        string `json:"tag,omitempty"`
}

// The states of a holder.
const (
	HolderConnected    = "connected"
	HolderStalled      = "stalled"      // a delivery has timed out, and it has settled nothing since
	HolderDisconnected = "disconnected" // it keeps its messages for a while, because it may return
	HolderLeased       = "leased"
)

// BacklogQuery says which holders the caller may know.
type BacklogQuery struct {
	SeesAll bool     `json:"seesAll"`
	Owner   [32]byte `json:"owner"` // the identity of the caller, who knows its own
}

// Sees reports whether the caller may know a holder with an identity.
func (q *BacklogQuery) Sees(identity [32]byte) bool { return q.SeesAll || identity == q.Owner }

// BacklogFacts is what a queue's leader knows beyond Live.
type BacklogFacts struct {
	Holders      int
	Longest      time.Duration // for which a message has been held
	NeverReturns bool          // that message has no deadline
	SingleActive bool
	Retries      uint64 // the delayed messages that wait after a failed attempt
	FirstDue     time.Duration
	// HandsOver says that the queue passes its messages to the other queues of a hashing exchange. HandOverTrouble is why
	// the last attempt has failed, or "".
	HandsOver       bool
	HandOverTrouble string
}

// Reasons explains each state in which the queue has messages.
func (f *BacklogFacts) Reasons(l *Live) []string {
	reasons := []string{}
	add := func(n uint64, state, why string) {
		if n > 0 {
			reasons = append(reasons, fmt.Sprintf("%d %s: %s", n, state, why))
		}
	}
	add(l.Ready-l.Blocked, "ready", f.whyReady(l))
	add(l.Blocked, "blocked", "they wait for earlier messages of their groups, which `weida get message-groups` lists")
	add(l.Unsettled, "unsettled", f.whyUnsettled())
	add(l.Delayed, "delayed", f.whyDelayed())
	switch {
	case l.DeadLetterTrouble != "":
		add(l.Dead, "dead", l.DeadLetterTrouble)
	case f.HandsOver:
		add(l.Dead, "moving", f.whyHandOver())
	default:
		add(l.Dead, "dead", "the move to the dead-letter queue is under way")
	}
	return reasons
}

func (f *BacklogFacts) whyReady(l *Live) string {
	switch {
	case l.Trouble != "":
		return "the queue cannot write its log: " + l.Trouble
	case l.Pause != nil:
		return "the queue has been " + l.Pause.String()
	case f.HandsOver:
		return f.whyHandOver()
	case l.Consumers == 0:
		return "no consumer is connected"
	case l.Unsettled == 0:
		return "no connected consumer asks for a message"
	case f.SingleActive:
		return "the single active consumer takes no more until messages are settled"
	}
	return "every consumer is busy, or holds as many messages as its prefetch allows"
}

func (f *BacklogFacts) whyHandOver() string {
	why := "its last consumer has left, so they go to the other queues of its hashing exchange"
	if f.HandOverTrouble != "" {
		why += "; that waits: " + f.HandOverTrouble
	}
	return why
}

func (f *BacklogFacts) whyUnsettled() string {
	why := fmt.Sprintf("held by %s, the longest for %v", counted(f.Holders, "consumer"), f.Longest.Round(time.Second))
	if f.NeverReturns {
		why += "; the queue has no ack timeout, so a consumer that hangs keeps its messages until it disconnects, or " +
			"until `weida close consumer`"
	}
	return why
}

func (f *BacklogFacts) whyDelayed() string {
	why := fmt.Sprint("the first is due in ", f.FirstDue.Round(time.Second))
	if f.Retries > 0 {
		why += fmt.Sprintf("; %d of them failed, and `weida peek` shows the errors that workers have reported", f.Retries)
	}
	return why
}
