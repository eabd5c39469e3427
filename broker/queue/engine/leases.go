package engine

import (
	"context"
	"fmt"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// Settlement settles or extends one leased delivery.
type Settlement struct {
	Offset, Attempt, Term uint64
	Verb                  queue.Verb    // may be 0 if Extend is set
	Delay                 time.Duration // of queue.Release: replaces the backoff, unless it is 0
	Extend                time.Duration // the time until the new deadline; 0 with queue.Extend is the default of a lease
	Poll                  uint64        // Poll.Token, or 0; queue.Withdraw needs it
	Error                 string        // as in queue.Command
	From                  string        // the client's address, for Held
}

// command returns the log command of a settlement, or refuses it.
func (s *Settlement) command(identity [32]byte) (queue.Command, *wire.Error) {
	c := queue.Command{
		Kind: queue.SettleLease, Identity: identity, Offset: s.Offset, Attempt: s.Attempt, Term: s.Term, Verb: s.Verb,
		Error: s.Error, Token: s.Poll,
	}
	switch {
	case s.Verb == queue.Extend || s.Verb == 0 && s.Extend > 0:
		c.Verb, c.Delay = queue.Extend, millis(s.Extend)
	case s.Verb == queue.Release && s.Extend == 0:
		c.Delay = millis(s.Delay)
	case s.Verb == queue.Withdraw && s.Extend == 0:
	case s.Verb != queue.Accept && s.Verb != queue.Reject || s.Extend != 0:
		return c, &wire.Error{Code: wire.Malformed, Detail: fmt.Sprintf(
			"The settlement of offset %d must either accept, release, reject, withdraw or extend", s.Offset)}
	}
	return c, checkDuration("delay or extension", c.Delay)
}

// ProposeSettlements settles or extends 1 to BatchMax leases of an identity. Unless it fails, done is called once, on
// the shard, and must not block. It gets wire.OK or wire.StaleSettle for each settlement, once their entry is as
// durable as the queue is. The errors are those of StartReceive.
func (q *Queue) ProposeSettlements(identity [32]byte, list []Settlement, done func([]wire.Code, *wire.Error)) error {
	if err := checkCount("settlements", len(list), BatchMax); err != nil {
		return err
	}
	commands := make([]queue.Command, len(list))
	for i := range list {
		var err *wire.Error
		if commands[i], err = list[i].command(identity); err != nil {
			return err
		}
		if commands[i].Verb == queue.Extend {
			q.clock.noteExtension(commands[i].Delay)
		}
	}
	q.Read(func(s *queue.State) {
		for i := range commands {
			commands[i].LeasedAgain = s.HasClosedLease(commands[i].Offset, commands[i].Token)
		}
	})
	codes := make([]wire.Code, len(list))
	finish := func(codes []wire.Code, err *wire.Error) {
		done(codes, err)
		q.leaseSettles.Add(-1)
	}
	q.leaseSettles.Add(1)
	err := q.proposer.proposeCommands(&proposal{
		result: func(k int, e queue.Effect) {
			if e.Kind == queue.Stale {
				codes[k] = wire.StaleSettle
			} else if t := q.Leadership().Local; t != nil && commands[k].Verb == queue.Extend {
				t.leaseHosts.note(q.state, e.Offset, list[k].From) // an earlier leader may have given the lease
			}
		},
		durable: func(queue.Effect) { finish(codes, nil) },
		dropped: func(err error) { finish(nil, Refusal(err)) },
		unknown: func(err error) { finish(nil, indeterminate(err)) },
	}, commands...)
	if err != nil {
		q.leaseSettles.Add(-1)
	}
	return err
}

// SettleLeases is the blocking form of ProposeSettlements.
func (q *Queue) SettleLeases(ctx context.Context, identity [32]byte, list []Settlement) ([]wire.Code, *wire.Error) {
	return await(ctx, q, func(done func([]wire.Code, *wire.Error)) error {
		return q.ProposeSettlements(identity, list, done)
	})
}

// ReturnUnseen withdraws the leases of a poll that did not reach their client, and does not wait. If this node no
// longer leads, they stay until the client withdraws its poll, or until their deadline.
func (q *Queue) ReturnUnseen(poll Poll, deliveries []queue.Effect) {
	commands := make([]queue.Command, len(deliveries))
	for i := range deliveries {
		c := withdrawal(queue.SettleLease, &deliveries[i])
		c.Identity, c.Token = poll.Identity, poll.Token
		commands[i] = c
	}
	q.proposer.proposeCleanup(commands...)
}
