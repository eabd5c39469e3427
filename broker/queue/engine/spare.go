package engine

import "weida/broker/queue"

// The AMQP listener releases a consumer's deliveries itself if the application is the cause of its end. What the leader
// takes from such a consumer therefore uses no attempt, and no maximum length drops it. The same holds for any
// consumer whose client loses its permission.

// spares reports whether a subscription with an id and an owner is the listener's. That of basic.get may lack an owner.
func spares(id, owner string) bool { return owner != "" || queue.IsPull(id) }

// closeCommand ends a session and spares its deliveries. A named subscription stays.
func closeCommand(subscription string, session uint64) queue.Command {
	if !IsEphemeral(subscription) {
		return queue.Command{Kind: queue.DetachSparing, Subscription: subscription, Session: session}
	}
	return queue.Command{Kind: queue.CloseConsumer, Subscription: subscription, Session: session}
}

// leavesSpared reports whether a consumer that ends has open deliveries, and is not the cause of its end.
func (c *Consumer) leavesSpared() bool {
	return (c.stream.Revoked() || spares(c.subscription, c.owner)) && len(c.OpenDeliveries()) > 0
}

// detachBelow ends the sessions below a number, whose consumers have not returned.
func (q *Queue) detachBelow(session uint64) {
	var commands []queue.Command
	for _, s := range read(q, (*queue.State).ListSubscriptions) {
		if s.Session < session && s.Unsettled > 0 && spares(s.ID, s.Owner) {
			commands = append(commands, closeCommand(s.ID, s.Session))
		}
	}
	q.proposer.proposeCleanup(append(commands, queue.Command{Kind: queue.DetachBelow, Session: session})...)
}

// DetachOwners is Detach for each subscription that holds deliveries, has no stream, and whose owner is gone. The
// commands precede any that the caller proposes next.
func (q *Queue) DetachOwners(gone func(owner string) bool) {
	if !read(q, q.streams.lacksOne) {
		return
	}
	for _, s := range read(q, (*queue.State).ListSubscriptions) {
		if s.Unsettled > 0 && s.Owner != "" && q.streams.consumer(s.Session) == nil && gone(s.Owner) {
			q.Detach(s.ID, s.Session)
		}
	}
}

// lacksOne reports whether the queue has open deliveries, and a session without a stream.
func (s *streamSet) lacksOne(state *queue.State) (lacks bool) {
	if state.Counts().Unsettled == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	state.Attachments(func(_ string, session uint64) { lacks = lacks || (session != 0 && s.consumers[session] == nil) })
	return lacks
}
