package messages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/headernames"
	"weida/cmd/weida/internal/remote"
	"weida/internal/host/wait"
)

// PubOptions are the choices of a publish. Exactly one of Text, File and Lines gives the messages.
type PubOptions struct {
	Text        []string // none, or one: the body, or - for standard input
	File, Lines string
	Want        string
	WantGiven   bool // otherwise the want follows the queue's durability
	Producer    string
	Seq         uint64 // 0 means the producer's next sequence number
	Count       int
	Rate        float64
	Within      time.Duration // 0 means the node's default
	JSON        bool

	Headers    []string     // KEY=VALUE
	parsed     wire.Headers // from Headers
	Delay, TTL time.Duration
	Key        *string // the idempotency key, or nil; see keyOf
	Priority   int
	Group      string

	ToExchange      bool // the name is that of an exchange
	RoutingKey      string
	AllowUnroutable bool
}

// keyedPatience is how long a run with an idempotency key tries to reconnect. It is the default with a producer id.
const keyedPatience = 30 * time.Second

// keyOf returns the idempotency key of the run's message n, from 1, or "". Each of several messages has its own.
func (f *PubOptions) keyOf(n uint64) string {
	switch {
	case f.Key == nil:
		return ""
	case f.Lines != "" || f.Count > 1:
		return *f.Key + "/" + strconv.FormatUint(n, 10)
	}
	return *f.Key
}

// keepsOrder reports whether the run has several messages of one group, so that none may overtake a refused one.
func (f *PubOptions) keepsOrder() bool {
	return (f.Lines != "" || f.Count > 1) && (f.Group != "" || f.parsed.Get(wire.HeaderGroup) != "")
}

// checkKey refuses a key that is invalid, or that leaves no space for the number of a message.
func (f *PubOptions) checkKey() error {
	if f.Key == nil {
		return nil
	}
	if err := wire.CheckIdempotencyKey(*f.Key); err != nil {
		return err
	}
	if excess := len(f.keyOf(math.MaxUint64)) - wire.IdempotencyKeyMax; excess > 0 {
		return &wire.Error{Code: wire.BadKey, Detail: fmt.Sprintf(
			"With several messages it may have %d bytes, because the number of each is appended", len(*f.Key)-excess)}
	}
	return nil
}

func (f *PubOptions) checkTimes() error {
	const unsent = "nothing was sent"
	if f.Within < 0 || f.Within > time.Minute {
		return fmt.Errorf("--within %v: must be between 1ms and 1m; %s", f.Within, unsent)
	}
	if f.TTL > 0 && f.Delay >= f.TTL {
		return fmt.Errorf("--ttl %v counts from the publish, so the message would expire during --delay %v; %s", f.TTL,
			f.Delay, unsent)
	}
	return errors.Join(checkDuration("delay", f.Delay, messageTimeMax, unsent),
		checkDuration("ttl", f.TTL, messageTimeMax, unsent))
}

// checkRouting checks the priority, the group, and the options that concern exchanges.
func (f *PubOptions) checkRouting(name string) error {
	switch {
	case f.Priority < 0 || f.Priority > wire.RaisedPriorityMax:
		return fmt.Errorf("--priority %d: must be between 0 and %d; nothing was sent", f.Priority, wire.RaisedPriorityMax)
	case len(f.Group) > wire.GroupMax:
		return fmt.Errorf("--group has %d bytes; at most %d are allowed; nothing was sent", len(f.Group), wire.GroupMax)
	case !f.ToExchange:
	case name == "" || len(name) > wire.QueueMax:
		return fmt.Errorf("the exchange name has %d bytes; it must have 1 to %d; nothing was sent", len(name), wire.QueueMax)
	case f.Producer != "" && f.Seq == 0:
		return errors.New("--producer needs --seq with --exchange, because an exchange stores no next sequence number; " +
			"nothing was sent; --idempotency-key needs none")
	}
	return nil
}

// Publish publishes messages to a queue or an exchange, and prints the evidence of each.
func Publish(ctx context.Context, cluster remote.Cluster, name string, f PubOptions) error {
	if err := cmp.Or(f.checkTimes(), f.checkRouting(name), CheckNames(name, "producer", f.Producer)); err != nil {
		return err
	}
	want, err := parseWant(f)
	if err == nil {
		f.parsed, err = parseHeaders(f.Headers)
	}
	if err = cmp.Or(err, f.checkKey()); err != nil {
		return refusedAtOnce(name, f, err)
	}
	src, err := openSource(f)
	if err != nil {
		return err
	}
	defer src.close()
	opening := remote.NoWait()
	if !f.ToExchange {
		opening = cluster.AwaitQueue(ctx, name)
	}
	c, err := cluster.Dial(ctx)
	if err != nil {
		return opening.End(ctx, interruptedAs(ctx, err, "nothing was sent"))
	}
	defer c.Close()
	if !f.WantGiven {
		want = wire.Want{}
	}
	p, err := f.open(ctx, c, name, want)
	if err = opening.End(ctx, interruptedAs(ctx, err, "nothing was sent")); err != nil {
		return refusedAtOnce(name, f, err)
	}
	if f.Key != nil && (f.Lines != "" || f.Count > 1) {
		if err := limitToKeys(src, &f, rememberedKeys(ctx, cluster, c, name, &f)); err != nil {
			return err
		}
	}
	r := newPubReport(name, f.JSON, src.total, cmp.Or(f.Seq, p.Next()))
	r.routed(&f)
	r.numbered(f.Producer)
	r.begin()
	s := newSender(c, p, r, want, f.Producer != "")
	s.begin(ctx)
	err = send(ctx, s, src, f, r)
	if ctx.Err() != nil {
		err = errors.New("interrupted; the messages already sent are reported; the rest were not sent")
	}
	closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 60*time.Second)
	defer cancel()
	answers := remote.NoWait()
	if !f.ToExchange {
		answers = cluster.Await(context.WithoutCancel(ctx), name, nil, func(why string) string {
			return fmt.Sprintf("queue/%s: still waiting for answers: %s", name, why)
		})
	}
	closed := answers.End(ctx, s.close(closeCtx))
	r.lost = p.Forgotten()
	return r.end(errors.Join(err, closed))
}

// open opens the run's producer. A zero want follows the durability of each queue.
func (f *PubOptions) open(ctx context.Context, c *client.Client, name string, want wire.Want) (
	*client.Producer, error,
) {
	o := client.ProducerOptions{Want: want, ID: f.Producer, Window: heldMax, StopAtFailure: f.keepsOrder()}
	if f.Key != nil {
		o.Patience = keyedPatience
	}
	if f.ToExchange {
		return c.ExchangeProducer(ctx, name, o)
	}
	o.Want = cmp.Or(want, wire.Stored(wire.Written)) // every queue offers that, and the sender chooses
	return c.Producer(ctx, name, o)
}

// parseWant parses --want. Evidence that no broker can offer is a refusal; anything else invalid is a usage error.
func parseWant(f PubOptions) (wire.Want, error) {
	want, err := wire.ParseWant(f.Want)
	switch {
	case err == nil:
		return want, nil
	case f.Want == "stored":
		return want, &wire.Error{Code: wire.NoLevel}
	case f.Want == "replicated:1" || f.Want == "replicated:1:flushed":
		return want, &wire.Error{
			Code: wire.NotOffered, Detail: "Level replicated:N needs N of at least 2; for one copy, use stored:flushed",
		}
	}
	return want, fmt.Errorf("--want: %w; nothing was sent", err)
}

// refusedAtOnce reports a refusal that came before any message was sent. With JSON it prints the first message's
// result, whose sequence number is 0 if only the queue knows it.
func refusedAtOnce(name string, f PubOptions, err error) error {
	var refused *wire.Error
	if !f.JSON || !errors.As(err, &refused) {
		return err
	}
	seq := f.Seq
	if f.Producer == "" {
		seq = 1
	}
	r := newPubReport(name, true, 0, seq)
	r.routed(&f)
	r.result(client.Result{Seq: seq, Outcome: client.Refused, Err: refused})
	return r.end(nil)
}

// send publishes every message of the source.
func send(ctx context.Context, s *sender, src *source, f PubOptions, r *pubReport) error {
	start := time.Now()
	for seq := r.first; ; seq++ {
		m, err := src.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if f.Rate > 0 {
			due := start.Add(time.Duration(float64(seq-r.first) / f.Rate * float64(time.Second)))
			if !wait.Sleep(ctx, time.Until(due)) {
				return ctx.Err()
			}
		}
		m.Seq, m.Within, m.IdempotencyKey = seq, f.Within, f.keyOf(seq-r.first+1)
		m.Headers, m.Delay, m.TTL, m.Group = f.parsed, f.Delay, f.TTL, f.Group
		m.Priority, m.RoutingKey, m.AllowUnroutable = uint8(f.Priority), f.RoutingKey, f.AllowUnroutable
		m.Body = r.bar.Count(m.Body)
		if err := s.send(ctx, m); err != nil {
			return &unsentError{r.number, seq, err}
		}
	}
}

// unsentError is the first message that was not sent, and why.
type unsentError struct {
	number string // "message" or "sequence"
	seq    uint64
	err    error
}

func (e *unsentError) Error() string {
	return fmt.Sprintf("%s: %v", e.what(), e.err)
}

func (e *unsentError) what() string {
	return fmt.Sprintf("%s %d and later ones were not sent", e.number, e.seq)
}

func (e *unsentError) Unwrap() error { return e.err }

// parseHeaders reads the values of --header. Headers that no node would take are refused with a *wire.Error.
func parseHeaders(flags []string) (headers wire.Headers, _ error) {
	for _, flag := range flags {
		key, value, found := strings.Cut(flag, "=")
		if !found {
			return nil, fmt.Errorf("--header %.80q is not of the form KEY=VALUE; nothing was sent", flag)
		}
		headers = append(headers, wire.Header{Key: key, Value: value})
	}
	headers = headernames.Lower(headers)
	return headers, headers.Validate()
}
