package amqp

import (
	"encoding/binary"
	"slices"
	"sync"

	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
)

// AMQP does not say whether a message is a job or a reply. A node that stops needs to know, so this file guesses. A
// consumer gets replies if both of these hold:
//
//   - Its queue expires or is auto-delete, or a connection to the node has named that queue in reply_to.
//   - Its latest message had a correlation_id and no reply_to. A temporary queue needs no message yet.

// messageUse is what the messages of a subscription seem to be for. The zero value is a job.
type messageUse struct {
	private   bool // the queue is exclusive to the connection
	temporary bool // the queue has a lifetime, as frameworks give their reply queues
	replies   bool
}

// useOf guesses from a queue alone.
func useOf(q *control.Queue) messageUse {
	temporary := q.Spec.Lifetime.AutoDelete || q.Spec.Lifetime.Expires != 0
	return messageUse{private: q.Spec.IsExclusive(), temporary: temporary, replies: temporary}
}

// noteProperties corrects the guess by the latest delivery of a consumer. A reply has a correlation id and no reply-to.
// The guess stays as it is once the node stops. The caller holds mu.
func (con *consuming) noteProperties(s *subscription, properties []byte) {
	if !con.conn.draining.Load() && !s.prefetch.pulls && len(properties) >= 2 {
		flags := frame.Flags(binary.BigEndian.Uint16(properties))
		s.use.replies = flags&(frame.HasCorrelationID|frame.HasReplyTo) == frame.HasCorrelationID
	}
}

// confirmReplies is called when the node stops. Jobs have correlation ids too, so a lasting queue has replies only if a
// message has asked for them there.
func (con *consuming) confirmReplies(asked map[string]bool) {
	list := con.allSubscriptions()
	con.mu.Lock()
	defer con.mu.Unlock()
	for _, s := range list {
		s.use.replies = s.use.replies && (s.use.temporary || asked[s.queue])
	}
}

// replyNamesMax is how many different values of reply-to a connection remembers.
const replyNamesMax = 16

// replyNames has the latest values of reply-to that a connection has published. The zero value is empty.
type replyNames struct {
	mu    sync.Mutex
	names []string // guarded by mu
}

func (r *replyNames) add(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(r.names, name) {
		r.names = append(r.names[max(len(r.names)+1-replyNamesMax, 0):], name)
	}
}

// askedForReplies returns the full names of the queues that some connections have named in reply-to.
func askedForReplies(connections []*connection) map[string]bool {
	asked := make(map[string]bool)
	for _, c := range connections {
		c.replyNames.mu.Lock()
		for _, name := range c.replyNames.names {
			asked[c.prefix+name] = true
		}
		c.replyNames.mu.Unlock()
	}
	return asked
}
