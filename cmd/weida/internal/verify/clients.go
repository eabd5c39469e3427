package verify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/internal/host/wait"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

const (
	// producerID is the id of each queue's producer, and of its subscription.
	producerID = "verify"
	// batchEvery is the time between two batches of a producer. The batches of all producers share a flush of the record.
	batchEvery = 50 * time.Millisecond
	// replicaWait is how long a message waits for a missing replica, before it ends below its request.
	replicaWait = time.Second
	// patience is how long the clients reconnect. The end of the load ends that too.
	patience = 24 * time.Hour
	// answerWait is how long the clients wait for their last answers.
	answerWait = 5 * time.Second
	// retryPause is the pause before a producer or a consumer is opened again.
	retryPause = 200 * time.Millisecond

	// storedCost is what a message needs on a node beside its body, and recordedCost what it needs in the record.
	storedCost, recordedCost = 512, 1024
	// messagesMin is the least number of messages that a run must have room for.
	messagesMin = 100
	// loadMin is the least time after which the bound may end the load.
	loadMin = 10 * time.Second
	// rateDefault is the messages a second, if the bound has room for them.
	rateDefault = 500
)

// messagesMax returns how many messages fit into the bound. A log takes up to twice the space that it has written.
func (r *run) messagesMax() int64 {
	return r.options.MaxBytes / max(2*int64(r.options.Size+storedCost), recordedCost)
}

// keyRate returns the messages a second that the limits of the run's key allow, and names the lower of them.
func (r *run) keyRate(ctx context.Context) (rate float64, limit string, _ error) {
	uses, err := r.Admin.ClientUses(ctx, r.Key)
	if err != nil || len(uses.Items) == 0 {
		return math.Inf(1), "", err
	}
	l := uses.Items[0].Limits
	messages, byBytes := float64(l.MessagesPerSecond), float64(l.BytesPerSecond)/float64(r.options.Size)
	switch {
	case byBytes > 0 && (messages == 0 || byBytes < messages):
		return byBytes, wording.Size(l.BytesPerSecond) + " a second", nil
	case messages > 0:
		return messages, wording.Amount(l.MessagesPerSecond, "message") + " a second", nil
	}
	return math.Inf(1), "", nil
}

// fitRate gives the run its default rate. It refuses a rate that leaves the user no time for a fault. It also refuses
// one above the limit of the key, whose messages would still be unanswered at the end.
func (r *run) fitRate(ctx context.Context) error {
	o, most := &r.options, float64(r.messagesMax())
	allowed, limit, err := r.keyRate(ctx)
	if err != nil {
		return err
	}
	if float64(max(o.Rate, 1)) > allowed {
		return exit.Errorf(exit.Refused, "the key %s is limited to %s; nothing was sent; lower --rate or --size, or raise "+
			"the limit with `%s client limit`", wording.Visible(r.Key), limit, wording.Self())
	}
	if o.Rate == 0 {
		wanted := min(max(most/o.Duration.Seconds(), 1), rateDefault)
		allowed = max(allowed/2, 1) // the rest is for the messages that a fault has held back
		if wanted > allowed {
			r.Progress.Say("the key %s is limited to %s", r.Key, limit)
		}
		o.Rate = int(min(wanted, allowed))
	}
	lower := "--size"
	if most >= messagesMin {
		lower += " or --rate"
	}
	if most < messagesMin || most/float64(o.Rate) < min(o.Duration, loadMin).Seconds() {
		return fmt.Errorf("%s on each node hold only %s of this size; nothing was changed; raise --max-bytes, lower "+
			"%s, or free some space", wording.Size(uint64(o.MaxBytes)), wording.Amount(uint64(most), "message"), lower)
	}
	return nil
}

// clients are the producers and consumers of a run.
type clients struct {
	*run
	stop            context.CancelCauseFunc // ends the load
	answering       context.Context         // ends answerWait after the load
	sent, confirmed atomic.Int64
}

var errBound = errors.New("the run has written all that --max-bytes allows")

// load is step 1. It returns when every call has its result in the record.
func (r *run) load(ctx context.Context) {
	o := r.options
	messages := min(r.messagesMax(), int64(o.Duration.Seconds()*float64(o.Rate)))
	r.Progress.Say("publishing %s a second to the queues %s* for %v, or until Ctrl-C",
		wording.Amount(uint64(o.Rate), "message"), r.Prefix,
		time.Duration(float64(messages)/float64(o.Rate)*float64(time.Second)).Round(time.Second))
	r.Progress.Say("that writes at most %s on each node, and about %s to %s",
		wording.Size(uint64(2*messages*int64(o.Size+storedCost))), wording.Size(uint64(messages*recordedCost)), o.Record)
	r.Progress.Say("now kill nodes, cut links or pull plugs, and bring every node back")

	c := &clients{run: r}
	loading, cancel := context.WithTimeout(ctx, o.Duration)
	defer cancel()
	loading, c.stop = context.WithCancelCause(loading)
	c.answering, cancel = wait.Outlast(loading, answerWait)
	defer cancel()
	var running sync.WaitGroup
	for _, q := range r.plan.Queues {
		running.Go(func() { c.produce(loading, q) })
		if q.Consumed {
			running.Go(func() { c.consume(loading, q) })
		}
	}
	for began := time.Now(); wait.Sleep(loading, time.Second); {
		r.Progress.Show("%v of %v: %d sent, %d confirmed", time.Since(began).Round(time.Second), o.Duration, c.sent.Load(),
			c.confirmed.Load())
		if r.record.size.Load() > o.MaxBytes*8/10 { // the audit needs the rest
			c.stop(errBound)
		}
	}
	r.record.add(note{LoadEnd: true})
	running.Wait()
	if errors.Is(context.Cause(loading), errBound) {
		r.Progress.Say("the load has ended early: %v", errBound)
	}
}

// sync makes the record durable. A failure ends the load.
func (c *clients) sync() error {
	err := c.record.sync()
	if err != nil {
		c.stop(err)
	}
	return err
}

// produce publishes to a queue until ctx ends. It opens a new producer whenever one has ended.
func (c *clients) produce(ctx context.Context, q queue) {
	options := client.ProducerOptions{Want: q.Levels[0].Evidence, ID: producerID, UID: q.UID, Patience: patience}
	for next := uint64(1); ctx.Err() == nil; wait.Sleep(ctx, retryPause) {
		p, err := c.Client.Producer(ctx, q.Name, options)
		if err != nil {
			continue
		}
		next = c.publish(ctx, p, q, max(next, p.Next()))
		_ = p.Close(c.answering) // every message has its result in the record
	}
}

// publish sends batches from the sequence next on, until ctx or the producer ends. It returns the sequence that
// follows. It does not make up for the time in which a full window has held it back.
func (c *clients) publish(ctx context.Context, p *client.Producer, q queue, next uint64) uint64 {
	type recorded struct {
		*load.Message
		answered func(client.Result)
	}
	perBatch := float64(c.options.Rate) * batchEvery.Seconds() / float64(len(c.plan.Queues))
	for due := 1.0; !p.Ended() && wait.Tick(ctx, batchEvery); due += perBatch {
		var batch []recorded
		for ; due >= 1 && c.reserve(); due-- {
			level := q.Levels[next%uint64(len(q.Levels))].Evidence
			m := load.NewMessage(c.history, q.Queue, producerID, next, c.options.Size, level)
			m.Within = replicaWait
			batch = append(batch, recorded{m, m.Record()})
			next++
		}
		if c.sync() != nil {
			break
		}
		for _, m := range batch {
			_ = m.SendRecorded(c.answering, p, m.answered, c.count) // the record has the refusal
		}
	}
	return next
}

// reserve counts a message, unless the bound allows no more.
func (c *clients) reserve() bool {
	if c.sent.Add(1) <= c.messagesMax() {
		return true
	}
	c.sent.Add(-1)
	c.stop(errBound)
	return false
}

func (c *clients) count(r client.Result) {
	if !r.Evidence.IsZero() {
		c.confirmed.Add(1)
	}
}

// consume accepts the messages of a queue until ctx ends.
func (c *clients) consume(ctx context.Context, q queue) {
	for noted := false; ctx.Err() == nil; wait.Sleep(ctx, retryPause) {
		a := &load.Attachment{
			History: c.history, Queue: q.Queue, Session: fmt.Sprint(c.history.Ref()), Read: readOrSkip, Sync: c.sync,
			Options: client.ConsumerOptions{Subscription: producerID, Patience: patience},
		}
		err := a.AcceptAll(c.answering, ctx, c.Client) // the audit finds what an error has left in the queue
		if err != nil && exit.Status(err) == exit.Refused && !noted {
			c.record.add(note{Refused: &remark{Queue: q.Name, Text: wording.Error(err)}})
			noted = true
		}
	}
}

// readOrSkip is read for a consumer. It leaves a message that the node cannot read to the audit.
func readOrSkip(d *client.Delivery) (checker.Stored, error) {
	s, err := read(d)
	if load.CodeOf(err) == wire.BodyDamaged {
		return s, client.ErrBodyGone
	}
	return s, err
}

// read describes a message by its body. One that differs from its digest gets none, so it matches no message. One that
// somebody has published again gets the id and the sequence of its original.
func read(d *client.Delivery) (checker.Stored, error) {
	s := checker.Stored{Offset: d.Offset, Term: d.Term}
	s.Message = checker.Message{Producer: d.Producer, Seq: d.Seq, Length: d.Length}
	body, err := io.ReadAll(d.Body())
	if _, differs := errors.AsType[*client.DigestError](err); differs {
		return s, nil
	} else if err != nil {
		return s, err
	}
	s.Digest = checker.DigestOf(body)
	if id, seq, ok := load.NamedInBody(body); ok && d.Producer != producerID {
		s.Producer = id
		s.Seq = seq
	}
	return s, nil
}
