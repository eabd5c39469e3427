package client

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// ReceiveOptions configure Receive. The zero value takes one message if one is ready.
type ReceiveOptions struct {
	Max  int           // the most messages to receive, up to wire.ReceiveMax; the default is 1
	Wait time.Duration // how long to wait for the first message, up to 5 minutes
	// AckTimeout is how long the deliveries stay unsettled at most. The default is the queue's, or else 30 s.
	AckTimeout time.Duration
}

func (o ReceiveOptions) frame(queue string) (_ *wire.OpenReceive, err error) {
	switch {
	case o.Max < 0 || o.Max > wire.ReceiveMax:
		return nil, outOfRange("The number of messages is %d; it must be from 1 to %d", o.Max, wire.ReceiveMax)
	case o.Wait < 0 || o.Wait > duration(wire.WaitMax):
		return nil, outOfRange("The wait is %v; it must be from 0 to %v", o.Wait, duration(wire.WaitMax))
	}
	f := &wire.OpenReceive{Queue: queue, Count: uint64(max(o.Max, 1)), Decompresses: true}
	if f.AckTimeout, err = millis("ack timeout", o.AckTimeout); err != nil {
		return nil, err
	}
	return f, checkNames(queue, "")
}

// Receipt identifies one delivery of a message.
type Receipt struct {
	Offset, Attempt, Term uint64
	Group                 uint64 // the queue's uid, so that the receipt is stale in a later queue of the same name
}

// Receipt returns what Client.Settle needs to settle a delivery of Client.Receive.
func (d *Delivery) Receipt() Receipt { return Receipt{d.Offset, d.Attempt, d.Term, d.group} }

// Receive waits until the queue has messages for the caller, and iterates over those. It ends without a message after
// o.Wait. It takes its turn with the queue's consumers. Read a large body before requesting the next delivery.
//
// The deliveries are leased: they stay unsettled after the iteration, across connections and leader changes, until
// their deadline. Any client with the same identity can settle them with Settle. Their own methods also do that, and
// wait for the result. Messages that the caller does not take, because it ends the iteration or ctx ends, are
// withdrawn before the iteration returns, and use up no attempt. That takes at most 5 s after ctx has ended.
//
// An error ends the iteration: one of Client.Consumer, wire.OutOfRange or a *LostError.
func (c *Client) Receive(ctx context.Context, queue string, o ReceiveOptions) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		open, err := o.frame(queue)
		if err != nil {
			yield(nil, err)
			return
		}
		end := time.Now().Add(o.Wait)
		open.Marks = true
		for round := 0; ; round++ {
			open.Wait, _ = millis("wait", max(time.Until(end), 0)) // in range, like o.Wait
			p := poll{c: c, open: open}
			err := p.run(ctx, func(d *Delivery) bool { return yield(d, nil) })
			if err == nil {
				return
			}
			// A poll that loses its leader goes on at the next one.
			moved := p.link != nil && len(p.seen) == 0 && ctx.Err() == nil && leaderMoving(err) &&
				(round == 0 || time.Now().Before(end))
			if !moved || !wait.Sleep(ctx, backoff(round, c.o.Jitter())) {
				yield(nil, err)
				return
			}
		}
	}
}

// poll is one request for leases.
type poll struct {
	c    *Client
	open *wire.OpenReceive
	link *link    // nil until a node has opened the poll
	seen []uint64 // the offsets of the deliveries that the caller has got
	done bool     // those are all that the poll has leased
}

// run passes the poll's deliveries to yield until that returns false, and withdraws the others.
func (p *poll) run(ctx context.Context, yield func(*Delivery) bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	p.open.Token = newInstance()
	o, err := p.c.begin(ctx, p.open.Queue, defaultTimeout, p.open)
	if err != nil {
		if ctx.Err() != nil { // a node may be serving the poll
			p.withdraw(ctx, redialFirst)
		}
		return err
	}
	p.link = o.link
	err = p.read(ctx, o, yield)
	if err != nil && ctx.Err() == nil {
		if refused := p.c.updateLeader(p.open.Queue, o.link, err); refused != nil {
			return refused
		}
	}
	if !p.done && (err == nil || ctx.Err() != nil || leaderMoving(err)) {
		p.withdraw(ctx, closeTimeout)
	}
	return err
}

// withdraw withdraws the leases that the caller has not got. It goes on for the time grace after ctx has ended. If it
// fails, they return at their deadline.
func (p *poll) withdraw(ctx context.Context, grace time.Duration) {
	ctx, cancel := wait.Outlast(ctx, grace)
	defer cancel()
	request := &wire.WithdrawPoll{Queue: p.open.Queue, Token: p.open.Token, Seen: p.seen}
	if o, err := p.c.begin(ctx, request.Queue, defaultTimeout, request); err == nil {
		o.finish()
	}
}

// read passes the deliveries on a stream to yield until that returns false, and ends the stream.
func (p *poll) read(ctx context.Context, o *opened, yield func(*Delivery) bool) error {
	defer o.finish()
	ctx, cancel := context.WithCancel(ctx) // the bodies end with the iteration
	defer cancel()
	defer context.AfterFunc(ctx, func() { abandon(o.stream) })()
	var group uint64
	var seen *wire.Redelivery
	for wait := duration(p.open.Wait); ; wait = 0 {
		if err := o.stream.SetReadDeadline(time.Now().Add(wait + defaultTimeout)); err != nil {
			return o.link.requestError(ctx, err)
		}
		f, err := o.reader.Next()
		if err != nil {
			return o.link.requestError(ctx, err)
		}
		switch f := f.(type) {
		case *wire.Done:
			p.done = true
			return nil
		case *wire.Leased:
			group = f.Group
		case *wire.Redelivery:
			seen = new(*f)
		case *wire.Deliver:
			if p.done {
				return protocolError("a receive returned more than %d messages", p.open.Count)
			}
			p.seen = append(p.seen, f.Offset)
			p.done = uint64(len(p.seen)) == p.open.Count
			more, err := o.link.show(ctx, p.open.Queue, f, func(d *Delivery) bool {
				d.lessor = p.c
				d.group = group
				d.Poll = p.open.Token
				d.seen = seen != nil && seen.Offset == d.Offset
				return yield(d)
			})
			if !more {
				return err
			}
		default:
			return frameError(f, "in response to OPEN_RECEIVE")
		}
	}
}

// Settlement settles or extends one leased delivery. Exactly one of Verb and Extend is set.
type Settlement struct {
	Receipt
	Verb   wire.Verb
	Delay  time.Duration // with wire.Release: as in Delivery.ReleaseAfter
	Extend time.Duration // moves the deadline to this long from now
	// Poll is Delivery.Poll, or 0. wire.Withdraw needs it. With it, the result is known after a change of leader,
	// and a receipt from before a restore is stale.
	Poll uint64
	// Error, with wire.Release or wire.Reject, says why the work has failed. Its first 256 bytes become the header
	// wire.HeaderError if the message dies.
	Error string
}

func (s Settlement) frame() (wire.Frame, error) {
	switch {
	case max(s.Offset, s.Attempt, s.Term, s.Group, s.Poll) > wire.InstanceMax:
		return nil, outOfRange("The receipt has a number that no delivery has")
	case s.Verb > wire.Withdraw || (s.Verb == 0) == (s.Extend == 0):
		return nil, outOfRange("A settlement needs either accept, release, reject or withdraw, or an extension above 0")
	case s.Delay != 0 && s.Verb != wire.Release:
		return nil, outOfRange("Only a release can have a delay")
	case s.Error != "" && s.Verb != wire.Release && s.Verb != wire.Reject:
		return nil, outOfRange("Only a release or a reject can have an error")
	case s.Verb == wire.Withdraw && s.Poll == 0:
		return nil, outOfRange("A withdrawal needs the delivery's Poll")
	case s.Verb == wire.Withdraw:
		return &wire.Settle{Offset: s.Offset, Attempt: s.Attempt, Term: s.Term, Verb: s.Verb, Poll: s.Poll}, nil
	case s.Extend != 0:
		ms, err := millis("extension", s.Extend)
		return &wire.Extend{Offset: s.Offset, Attempt: s.Attempt, Term: s.Term, Timeout: ms}, err
	}
	ms, err := millis("delay", s.Delay)
	return &wire.Settle{Offset: s.Offset, Attempt: s.Attempt, Term: s.Term, Verb: s.Verb, Delay: ms, Error: s.Error}, err
}

// Settle settles or extends deliveries that Receive leased to this client's identity. It returns one code for each
// settlement, in order: wire.OK once it is stored at the queue's durability, or wire.StaleSettle if the delivery has
// timed out, was settled in another way, or is not this identity's. A settlement that repeats one of the last minute
// is wire.OK again. Settle itself repeats those whose answer is lost with the leader.
//
// An error without codes means that nothing was changed; it is one of Receive. An error with codes means that the
// stream ended early. The settlements whose effect is unknown then have wire.ConnectionLost, and are safe to repeat.
func (c *Client) Settle(ctx context.Context, queue string, settlements []Settlement) ([]wire.Code, error) {
	codes, first := c.settleOnce(ctx, queue, settlements)
	err := first
	for round := 0; codes != nil && leaderMoving(err) && round < settleRepeats; round++ {
		if !wait.Sleep(ctx, backoff(round, c.o.Jitter())) {
			break
		}
		err = c.repeatSettles(ctx, queue, settlements, codes)
	}
	if codes != nil && !slices.Contains(codes, wire.ConnectionLost) {
		return codes, nil
	}
	return codes, first
}

// settleRepeats limits how often Settle repeats a settlement.
const settleRepeats = 3

// repeatSettles sends the settlements again whose effect is unknown and whose repeat the broker recognizes. It puts the
// answers into codes. Its error is not nil if another repeat may help.
func (c *Client) repeatSettles(ctx context.Context, queue string, settlements []Settlement, codes []wire.Code) error {
	var again []Settlement
	var at []int
	for i, s := range settlements {
		if codes[i] == wire.ConnectionLost && s.Poll != 0 {
			again, at = append(again, s), append(at, i)
		}
	}
	if len(again) == 0 {
		return nil
	}
	answers, err := c.settleOnce(ctx, queue, again)
	if answers == nil { // the client has looked for the leader for long enough
		return nil
	}
	for k, code := range answers {
		if code != wire.StaleSettle { // a busy queue may have forgotten that the first one took effect
			codes[at[k]] = code
		}
	}
	return err
}

// settleOnce is Settle without repeats.
func (c *Client) settleOnce(ctx context.Context, queue string, settlements []Settlement) ([]wire.Code, error) {
	if err := checkNames(queue, ""); err != nil {
		return nil, err
	}
	frames := make(map[uint64][]byte) // by the uid in the receipt
	for _, s := range settlements {
		f, err := s.frame()
		if err != nil {
			return nil, err
		}
		if settle, ok := f.(*wire.Settle); ok {
			settle.Error = failureText(settle.Error)
		}
		if s.Poll != 0 && s.Verb != wire.Withdraw {
			frames[s.Group] = wire.Append(frames[s.Group], &wire.OfPoll{Token: s.Poll})
		}
		frames[s.Group] = wire.Append(frames[s.Group], f)
	}
	if len(frames) == 0 {
		frames[0] = nil // the queue and the permission are still checked
	}
	// A stream names one uid, and only the leader knows which is the queue's. Each is tried until one has an effect.
	codes := slices.Repeat([]wire.Code{wire.ConnectionLost}, len(settlements))
	for _, group := range slices.Backward(slices.Sorted(maps.Keys(frames))) {
		if slices.Contains(codes, wire.OK) {
			for i := range ofGroup(settlements, group) {
				codes[i] = wire.StaleSettle
			}
			continue
		}
		o, err := c.begin(ctx, queue, defaultTimeout, &wire.OpenLeases{Queue: queue, Group: group})
		if err != nil {
			return nil, err
		}
		if err := o.settleLeases(ctx, frames[group], ofGroup(settlements, group), codes); err != nil {
			_ = c.updateLeader(queue, o.link, err) // err says more than a refused redirect
			return codes, err
		}
	}
	return codes, nil
}

// ofGroup iterates over the settlements whose receipts have a uid, with their indexes.
func ofGroup(settlements []Settlement, group uint64) iter.Seq2[int, Settlement] {
	return func(yield func(int, Settlement) bool) {
		for i, s := range settlements {
			if s.Group == group && !yield(i, s) {
				return
			}
		}
	}
}

// settleLeases sends the frames of some settlements, puts their answers into codes, and ends the stream.
func (o *opened) settleLeases(ctx context.Context, frames []byte, some iter.Seq2[int, Settlement],
	codes []wire.Code,
) error {
	var writer sync.WaitGroup // a node stops reading while its answers are not read
	defer writer.Wait()
	defer o.finish()
	defer context.AfterFunc(ctx, func() { abandon(o.stream) })()
	writer.Go(func() {
		if _, err := o.stream.Write(frames); err == nil { // the reader sees a failure too
			_ = o.stream.Close()
		}
	})
	for i, s := range some {
		code, err := o.readSettlement(ctx, s)
		if err != nil {
			return err
		}
		codes[i] = code
	}
	return nil
}

// readSettlement reads the answer to s.
func (o *opened) readSettlement(ctx context.Context, s Settlement) (wire.Code, error) {
	f, err := o.next(ctx)
	if err != nil {
		return 0, err
	}
	var answer *wire.Settled
	switch f := f.(type) {
	case *wire.Settled:
		answer = f
	case *wire.Extended:
		answer = (*wire.Settled)(f)
	default:
		return 0, frameError(f, "in response to a settle")
	}
	if answer.Offset != s.Offset || answer.Attempt != s.Attempt {
		return 0, protocolError("an answer for offset %d came in place of that for %d", answer.Offset, s.Offset)
	}
	return answer.Code, nil
}

func (c *Client) settleOne(ctx context.Context, queue string, s Settlement) error {
	codes, err := c.Settle(ctx, queue, []Settlement{s})
	if err == nil && codes[0] != wire.OK {
		return &wire.Error{Code: codes[0]}
	}
	return err
}
