package amqp

import (
	"context"
	"errors"
	"sync/atomic"

	"weida/broker/session/exchange"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/internal/host/wait"
)

// A transaction holds a channel's publishes and settles in the node's memory. A commit stores the publishes with the
// evidence of a confirm, and only then applies the settles. It is not atomic across queues: after a failure, some
// publishes may be stored. The channel then closes, and its deliveries return to their queues.

// TransactionBytesMax limits the messages in the open transactions of one connection. Each message counts
// publicationOverhead beside its body and properties. Each distinct list of many queues counts too.
const TransactionBytesMax = 64 << 20

// transaction is the state of a channel after tx.select. It is guarded by connection.turn.
type transaction struct {
	*channelLink
	publishing *publishing
	consuming  *consuming
	reading    *reading

	publishes []*publication
	lists     exchange.Lists // of publishes
	listBytes int64          // what lists counts
	settles   []settlement
	// accessChanged is closed if the clients have changed since the first of the publishes was routed.
	accessChanged <-chan struct{}
	// failure is the first publish of the running commit that was not stored as requested. Any goroutine may set it.
	failure atomic.Pointer[wire.Copy]
}

func (ch *channel) txSelect() error {
	if ch.publishing.outstanding.hasConfirms() {
		return mismatch("cannot switch from confirm to tx mode")
	}
	if ch.tx == nil {
		ch.tx = &transaction{
			channelLink: &ch.channelLink, publishing: &ch.publishing, consuming: &ch.consuming, reading: &ch.reading,
		}
		ch.publishing.transacted = true
	}
	ch.send(&frame.TxSelectOk{})
	return nil
}

// holdPublish keeps a routed message. It counts as an unfinished one, so a client that never commits cannot keep the
// memory from others.
func (tx *transaction) holdPublish(p *publication) error {
	if len(tx.publishes) == 0 {
		tx.accessChanged = tx.conn.server.o.Access.Changed()
	}
	if err := tx.count(p.cost()); err != nil {
		return err
	}
	tx.publishes = append(tx.publishes, p)
	return tx.route(p) // after an error, the end of the channel discards the message
}

// route gives a held message its queues.
func (tx *transaction) route(p *publication) error {
	if err := tx.publishing.route(p); err != nil || p.refused != nil {
		return err
	}
	bytes := tx.lists.Share(p.routed)
	if err := tx.count(bytes); err != nil {
		return err
	}
	tx.listBytes += bytes
	return nil
}

// count adds to the memory of the connection's transactions, unless that would exceed their limit.
func (tx *transaction) count(bytes int64) error {
	c := tx.conn
	if c.transactionBytes+bytes > TransactionBytesMax {
		return mismatch("the open transactions of the connection have more than %d bytes; commit more often",
			TransactionBytesMax)
	}
	c.transactionBytes += bytes
	c.unfinished.Add(bytes)
	c.incoming.Add(bytes)
	return nil
}

// takePublish removes the oldest message.
func (tx *transaction) takePublish() *publication {
	p := tx.publishes[0]
	bytes := p.cost()
	if tx.publishes[0], tx.publishes = nil, tx.publishes[1:]; len(tx.publishes) == 0 {
		bytes += tx.listBytes
		tx.publishes, tx.lists, tx.listBytes = nil, exchange.Lists{}, 0
	}
	tx.conn.transactionBytes -= bytes
	tx.conn.releaseUnfinished(bytes)
	return p
}

// commit may be called on nil. After an error, the end of the channel rolls the rest back.
func (tx *transaction) commit() error {
	if tx == nil {
		return errNoTransaction
	}
	for _, held := range tx.settles { // the publishes would be repeated with the messages that have returned
		if err := tx.consuming.stopDismissed(tx.consuming.dismissedOf(held.deliveries)); err != nil {
			return err
		}
	}
	if err := tx.storePublishes(); err != nil || tx.ctx.Err() != nil {
		return err
	}
	for _, held := range tx.settles {
		held.apply(tx.consuming, tx.reading)
	}
	tx.settles = nil
	tx.consuming.tags.clearUncommitted()
	err := errors.Join(tx.consuming.awaitSettles(tx.ctx, anySubscription), tx.reading.storePositions())
	if errors.Is(err, context.DeadlineExceeded) {
		return frame.ChannelError(frame.ResourceError, "partial tx completion: the publishes are stored, but a queue has "+
			"not confirmed the acks within %v, and may deliver their messages again", settleTimeout)
	}
	tx.send(&frame.TxCommitOk{})
	return nil
}

// storePublishes returns once every message has its outcome.
func (tx *transaction) storePublishes() error {
	if wait.Closed(tx.accessChanged) { // the client may have lost a permission
		for _, p := range tx.publishes {
			if err := tx.route(p); err != nil {
				return err
			}
		}
	}
	admitted, err := tx.admitWhole()
	if err != nil {
		return err
	}
	if len(tx.publishes) > 0 {
		tx.advanceCredit()
	}
	for len(tx.publishes) > 0 && tx.failure.Load() == nil {
		if err := tx.conn.awaitUnanswered(tx.ctx, tx.publishes[0].cost()); err != nil {
			return err
		}
		p := tx.takePublish()
		if !admitted {
			err = tx.publishing.admitToQuotas(p)
		}
		if err != nil {
			tx.conn.releaseUnanswered(p.cost())
			return err
		}
		p.tx = tx
		tx.publishing.sendToQueues(p)
	}
	if err := tx.publishing.awaitPublishes(tx.ctx); err != nil {
		return err
	}
	if c := tx.failure.Load(); c != nil {
		return frame.ChannelError(frame.PreconditionFailed, "partial tx completion: no ack was applied, and other "+
			"messages may be stored: %s", describeFailure(c)).Blaming(blameFor(c))
	}
	return nil
}

// rollback may be called on nil.
func (tx *transaction) rollback() error {
	if tx == nil {
		return errNoTransaction
	}
	tx.discard()
	tx.send(&frame.TxRollbackOk{})
	return nil
}

// discard drops the publishes. The deliveries of the settles are unacknowledged again.
func (tx *transaction) discard() {
	for len(tx.publishes) > 0 {
		tx.takePublish().releaseCharges()
	}
	var taken unackedList
	for _, held := range tx.settles {
		taken = append(taken, held.deliveries...)
	}
	if len(taken) > 0 {
		tx.consuming.tags.restore(taken)
	}
	tx.settles = nil
	tx.consuming.tags.clearUncommitted()
}

var errNoTransaction = mismatch("channel is not transactional")
