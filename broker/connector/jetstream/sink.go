package jetstream

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	"weida/internal/host/wait"
)

// sink publishes with a reply subject for each message. The library's asynchronous publish is not used, because it
// repeats publishes out of order and leaves them unanswered when a permission is missing.
type sink struct {
	*conn
	inbox string // the reply subjects without their number
	found atomic.Pointer[destination]
	sent  uint64

	mu      sync.Mutex
	pending map[uint64]publish
}

type publish struct {
	done func(error)
	at   time.Time
}

// destination is what the sink found out about the stream.
type destination struct {
	guarantee driver.Guarantee
	subjects  []string
	// A stream with interest retention acknowledges and drops a message that no consumer's filter matches.
	interest bool
	filters  []string
}

// OpenSink connects and reads the stream's configuration.
func (r *remote) OpenSink(ctx context.Context, o driver.Options) (driver.Sink, error) {
	c, err := r.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	s := &sink{conn: c, inbox: c.nc.NewInbox() + ".", pending: map[uint64]publish{}}
	if _, err = s.Probe(ctx); err == nil {
		_, err = c.nc.Subscribe(s.inbox+"*", s.answered)
		err = c.explain(err)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	go s.watch()
	return s, nil
}

func (s *sink) Guarantee() driver.Guarantee { return s.found.Load().guarantee }

// Probe reads the stream's configuration again.
func (s *sink) Probe(ctx context.Context) (driver.Guarantee, error) {
	var d destination
	err := s.call(ctx, func(ctx context.Context) error {
		stream, err := s.lookUp(ctx)
		if err != nil {
			return err
		}
		info := stream.CachedInfo()
		if info.Config.NoAck {
			return refused("the stream "+s.stream+" acknowledges nothing", "turn off its no_ack setting")
		}
		d.guarantee, d.subjects = sinkGuarantee(info), info.Config.Subjects
		if d.interest = info.Config.Retention == js.InterestPolicy; d.interest {
			consumers := stream.ListConsumers(ctx)
			for consumer := range consumers.Info() {
				d.filters = append(d.filters, filtersOf(consumer.Config)...)
			}
			if err := consumers.Err(); err != nil {
				return err
			}
		}
		if s.subjectFromKey {
			return nil
		}
		return s.route(&d, s.subject)
	})
	if err != nil {
		return driver.Guarantee{}, err
	}
	s.found.Store(&d)
	return d.guarantee, nil
}

func filtersOf(config js.ConsumerConfig) []string {
	switch {
	case len(config.FilterSubjects) > 0:
		return config.FilterSubjects
	case config.FilterSubject != "":
		return []string{config.FilterSubject}
	}
	return []string{">"}
}

// route returns an error unless the stream keeps a message with the subject.
func (s *sink) route(d *destination, subject string) error {
	match := func(pattern string) bool { return matches(pattern, subject) }
	switch {
	case !slices.ContainsFunc(d.subjects, match):
		return &driver.Error{
			Reason: driver.Unroutable, Err: fmt.Errorf("the stream %s does not have the subject %q", s.stream, subject),
			Advice: "add the subject to the stream, or correct spec.policy.subject",
		}
	case d.interest && !slices.ContainsFunc(d.filters, match):
		return &driver.Error{
			Reason: driver.Unroutable, Advice: "create a consumer for the subject",
			Err: fmt.Errorf("the stream %s has interest retention and would drop messages to %q", s.stream, subject),
		}
	}
	return nil
}

// convert returns the message to publish, or why it is unfit.
func (s *sink) convert(m driver.Sent) (*nats.Msg, error) {
	subject := s.subject
	if s.subjectFromKey {
		if subject = m.Headers.Get(driver.HeaderKey); !validSubject(subject, false) || !matches(s.subject, subject) {
			return nil, fmt.Errorf("the header %s is not a subject that matches %s", driver.HeaderKey, s.subject)
		}
	}
	header, err := toNATS(m.Headers, s.subjectFromKey)
	if err != nil {
		return nil, err
	}
	id := m.ID
	if own := m.Headers.Get(driver.HeaderMessageID); s.idFromMessage && own != "" {
		id = own
	}
	header.Set(js.MsgIDHeader, encodeValue(id))
	header.Set(js.ExpectedStreamHeader, s.stream)
	return &nats.Msg{Subject: subject, Header: header, Data: m.Body}, nil
}

func (s *sink) Send(ctx context.Context, m driver.Sent, done func(error)) error {
	if err := errors.Join(ctx.Err(), s.alive.Err()); err != nil {
		return s.explain(err)
	}
	msg, err := s.convert(m)
	if err != nil {
		done(&driver.UnfitError{Err: err})
		return nil
	}
	if err := s.route(s.found.Load(), msg.Subject); err != nil {
		return err
	}
	s.sent++
	msg.Reply = s.inbox + strconv.FormatUint(s.sent, 10)
	s.mu.Lock()
	s.pending[s.sent] = publish{done, time.Now()}
	s.mu.Unlock()
	switch err := s.nc.PublishMsg(msg); {
	case errors.Is(err, nats.ErrMaxPayload):
		s.finish(s.sent, &driver.UnfitError{Err: fmt.Errorf(
			"the message and its headers exceed the server's max_payload of %d bytes", s.nc.MaxPayload())})
	case err != nil:
		s.fail(err)
		s.finish(s.sent, s.explain(err))
	case s.alive.Err() != nil: // watch may have ended before the message was pending
		s.finish(s.sent, s.explain(s.alive.Err()))
	}
	return nil
}

func (s *sink) finish(number uint64, err error) {
	s.mu.Lock()
	p, ok := s.pending[number]
	delete(s.pending, number)
	s.mu.Unlock()
	if ok {
		p.done(err)
	}
}

// answered handles a reply. It ignores those of other subscribers to the subject, which are no acknowledgement.
func (s *sink) answered(m *nats.Msg) {
	// The subject can be any: a consumer that delivers to the inbox keeps the subjects of its messages.
	suffix, ours := strings.CutPrefix(m.Subject, s.inbox)
	number, err := strconv.ParseUint(suffix, 10, 64)
	if !ours || err != nil {
		return
	}
	var ack struct {
		Stream   string       `json:"stream"`
		Sequence uint64       `json:"seq"`
		Error    *js.APIError `json:"error"`
	}
	switch {
	case isPlainAck(m.Data, s.stream):
		s.finish(number, nil)
	case len(m.Data) == 0 && m.Header.Get("Status") == "503":
		s.finish(number, &driver.Error{
			Reason: driver.Unroutable, Err: errors.New("no stream received the message"),
			Advice: "check that the stream " + s.stream + " exists and has a leader",
		})
	case json.Unmarshal(m.Data, &ack) != nil || ack.Stream == "":
	case ack.Error == nil:
		if ack.Stream == s.stream && ack.Sequence > 0 {
			s.finish(number, nil)
		}
	case ack.Error.ErrorCode == codeMessageTooLarge || ack.Error.ErrorCode == codeHeadersTooLarge:
		s.finish(number, &driver.UnfitError{Err: ack.Error})
	default:
		s.finish(number, s.explain(ack.Error))
	}
}

// isPlainAck reports whether a reply is the usual acknowledgement, {"stream":"NAME","seq":N}. That saves decoding it.
func isPlainAck(reply []byte, stream string) bool {
	rest, ok := bytes.CutPrefix(reply, []byte(`{"stream":"`+stream+`","seq":`))
	return ok && len(rest) > 1 && rest[0] != '0' && string(bytes.TrimLeft(rest, "0123456789")) == "}"
}

// watch fails the connection if a publish gets no answer, and the pending publishes if the connection fails.
func (s *sink) watch() {
	wait.Every(s.alive.Done(), time.Second, func() {
		s.mu.Lock()
		for _, p := range s.pending {
			if time.Since(p.at) > replyTimeout {
				s.fail(unreachable(errors.New("the stream did not acknowledge a message in time")))
				break
			}
		}
		s.mu.Unlock()
	})
	s.mu.Lock()
	pending := s.pending
	s.pending = map[uint64]publish{}
	s.mu.Unlock()
	err := s.explain(s.alive.Err())
	for _, p := range pending {
		p.done(err)
	}
}
