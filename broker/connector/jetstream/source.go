package jetstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
)

// The limits of one pull request. The source has one request open, so they bound what it buffers.
const (
	maxBatch      = 512
	maxBatchBytes = 4 << 20
	pullExpiry    = 5 * time.Second
	heartbeat     = time.Second
)

// errOutOfOrder ends a connection. The next one resets the consumer.
var errOutOfOrder = errors.New("the server's deliveries were interrupted, or another client reads the consumer")

// source reads a pull consumer. It hands over a message only if it has received every delivery since the consumer's
// reset, so no lower sequence can follow. It makes its own pull requests, because the library's iterators hide missed
// deliveries and continue after them.
type source struct {
	*conn
	name      string // of the consumer
	partition string
	progress  progress // as of the reset
	guarantee driver.Guarantee
	watch     removalWatch
	isMirror  bool
	batch     int
	inbox     string
	messages  chan *nats.Msg

	// Only Receive uses these.
	pulls                   uint64 // the number of the open request
	messagesLeft, bytesLeft int    // of the open request
	deliveries              uint64
	last                    uint64 // the stream sequence that was handed over last
	lastTime                int64
	behind                  bool // the last heartbeat counted more deliveries than have arrived
	pulled                  bool // a request was made after the last message was handed over
	skipped                 bool // the server has skipped an expected message

	// unread is the first sequence that the server has neither delivered nor skipped, or 0. memory.mu guards it.
	unread uint64

	mu      sync.Mutex
	unacked map[uint64]delivery // by stream sequence
}

type delivery struct {
	reply string
	time  int64
}

// OpenSource connects, and creates the consumer if needed.
func (r *remote) OpenSource(ctx context.Context, o driver.Options) (driver.Source, error) {
	c, err := r.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	s := &source{
		conn: c, name: cmp.Or(r.consumer, o.Name), inbox: c.nc.NewInbox() + ".",
		messages: make(chan *nats.Msg, 4*maxBatch), unacked: map[uint64]delivery{},
	}
	// A failure of weida's queue must not be reported as one of the server.
	var queueErr error
	stored := o.Stored
	o.Stored = func(_ context.Context, partition string) (p driver.Progress, _ error) {
		p, queueErr = stored(ctx, partition)
		return p, queueErr
	}
	recall := o.Recall
	o.Recall = func(_ context.Context, name, id string) (known, replaced bool, _ error) {
		known, replaced, queueErr = recall(ctx, name, id)
		return known, replaced, queueErr
	}
	err = c.call(ctx, func(ctx context.Context) error {
		if err := s.prepare(ctx, o); err != nil {
			return err
		}
		_, err := c.nc.ChanSubscribe(s.inbox+"*", s.messages)
		return err
	})
	if err != nil {
		_ = c.Close()
		return nil, cmp.Or(queueErr, err)
	}
	return s, nil
}

func (s *source) Guarantee() driver.Guarantee { return s.guarantee }

// pull makes a request unless one is open.
func (s *source) pull() error {
	if s.messagesLeft > 0 && s.bytesLeft > 0 {
		return nil
	}
	// The server never delivers a message that is larger than the request's limit.
	s.messagesLeft, s.bytesLeft = s.batch, max(maxBatchBytes, int(s.nc.MaxPayload())+128<<10)
	s.pulls++
	s.pulled = true
	request := fmt.Appendf(nil, `{"batch":%d,"max_bytes":%d,"expires":%d,"idle_heartbeat":%d}`,
		s.messagesLeft, s.bytesLeft, pullExpiry, heartbeat)
	return s.nc.PublishRequest(s.apiPrefix()+"CONSUMER.MSG.NEXT."+s.stream+"."+s.name, s.pullInbox(), request)
}

func (s *source) apiPrefix() string {
	if s.domain != "" {
		return "$JS." + s.domain + ".API."
	}
	return "$JS.API."
}

func (s *source) pullInbox() string { return s.inbox + strconv.FormatUint(s.pulls, 10) }

func (s *source) Receive(ctx context.Context) ([]driver.Received, error) {
	var out []driver.Received
	silence := time.NewTimer(replyTimeout)
	defer silence.Stop()
	for pulls := s.pulls; s.alive.Err() == nil && !s.skipped; {
		if err := s.pull(); err != nil {
			s.fail(err)
			break
		}
		if len(out) > 0 && (len(s.messages) == 0 || s.pulls != pulls) {
			break
		}
		pulls = s.pulls
		select {
		case m := <-s.messages:
			silence.Reset(replyTimeout)
			var err error
			if m.Reply == "" {
				err = s.status(m)
			} else {
				out, err = s.deliver(ctx, out, m)
			}
			if err != nil {
				s.fail(err)
			}
		case <-silence.C:
			s.fail(unreachable(errors.New("the consumer " + s.name + " sends no heartbeats")))
		case <-s.alive.Done():
		case <-ctx.Done():
			if len(out) == 0 {
				return nil, ctx.Err()
			}
		}
	}
	if len(out) == 0 && s.skipped {
		return nil, s.endAfterSkip(ctx)
	}
	if len(out) == 0 {
		return nil, s.explain(s.alive.Err())
	}
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	if s.last >= s.memory.progress.Newest.Sequence {
		s.memory.progress.Newest = mark{Sequence: s.last, Time: s.lastTime}
	}
	return out, nil
}

// status handles a report of the server about a pull request.
func (s *source) status(m *nats.Msg) error {
	code, text := m.Header.Get("Status"), m.Header.Get("Description")
	switch {
	case code == "100":
		// A replicated consumer counts a delivery before it sends it, so one heartbeat proves nothing.
		count, _ := strconv.ParseUint(m.Header.Get("Nats-Last-Consumer"), 10, 64)
		if count != s.deliveries && s.behind {
			return errOutOfOrder
		}
		s.behind = count != s.deliveries
		// A mirror that has had no message yet begins wherever its origin does.
		passed, err := strconv.ParseUint(m.Header.Get("Nats-Last-Stream"), 10, 64)
		if err == nil && !s.behind && (passed > 0 || !s.isMirror) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.advance(passed+1, false)
		}
	case code == "409" && text == "Message Size Exceeds MaxBytes" && m.Subject == s.pullInbox() &&
		m.Header.Get("Nats-Pending-Messages") == strconv.Itoa(s.batch):
		return refused("the stream's next message exceeds the server's max_payload", "raise max_payload")
	case code == "408", code == "409" && (text == "Batch Completed" || text == "Message Size Exceeds MaxBytes"):
		if m.Subject == s.pullInbox() {
			s.messagesLeft = 0
		}
	case code == "503":
		return nats.ErrNoResponders
	default:
		return refused(fmt.Sprintf("the consumer %s ended a request with %q", s.name, code+" "+text),
			"check the consumer if this recurs")
	}
	return nil
}

// deliver appends a message unless it was handed over before.
func (s *source) deliver(ctx context.Context, out []driver.Received, m *nats.Msg) ([]driver.Received, error) {
	meta, err := m.Metadata()
	if err != nil {
		return out, err
	}
	s.messagesLeft--
	s.bytesLeft -= m.Size()
	s.deliveries++
	s.behind = false
	if meta.Sequence.Consumer != s.deliveries {
		return out, errOutOfOrder
	}
	sequence, stored := meta.Sequence.Stream, meta.Timestamp.UnixNano()
	if s.pulled && s.last > 0 && sequence > s.last+1 {
		if err := s.checkGap(ctx, sequence); err != nil {
			return out, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if sequence <= s.last || meta.NumDelivered > 1 {
		if d, ok := s.unacked[sequence]; ok && d.time == stored { // weida has taken longer than the ack wait
			return out, nil
		}
		return out, errOutOfOrder
	}
	if !s.advance(sequence, true) {
		return out, nil
	}
	s.last, s.lastTime, s.pulled = sequence, stored, false
	s.unacked[sequence] = delivery{m.Reply, stored}
	r := driver.Received{Partition: s.partitionIn(s.progress.epochOf(sequence)), Position: sequence, Tag: sequence}
	r.Body = m.Data
	r.Headers, r.Unfit = fromNATS(m)
	return append(out, r), nil
}

// checkGap returns an error if the stream has a message for the consumer between the last one and a sequence.
//
// The count of deliveries does not show every such message. Another instance of the connector may reset the consumer,
// and take exactly as many deliveries as this one has had. That can happen only between two requests: the server serves
// requests in turn, so an open one gets the first delivery after the reset.
func (s *source) checkGap(ctx context.Context, sequence uint64) error {
	found, err := s.firstFrom(ctx, s.last+1)
	if found != 0 && found < sequence {
		return errOutOfOrder
	}
	return err
}

// firstFrom returns the first sequence from one on that the stream has for the consumer, or 0.
//
// The library's GetMsg is not used, because it may ask a replica that is behind.
func (s *source) firstFrom(ctx context.Context, sequence uint64) (uint64, error) {
	request, err := json.Marshal(struct {
		From   uint64 `json:"seq"`
		Filter string `json:"next_by_subj"`
	}{sequence, s.filter()})
	if err != nil {
		return 0, err
	}
	var next struct {
		Error   *js.APIError `json:"error"`
		Message struct {
			Sequence uint64 `json:"seq"`
		} `json:"message"`
	}
	err = s.call(ctx, func(ctx context.Context) error {
		reply, err := s.nc.RequestWithContext(ctx, s.apiPrefix()+"STREAM.MSG.GET."+s.stream, request)
		if err == nil {
			err = json.Unmarshal(reply.Data, &next)
		}
		if err == nil && next.Error != nil && next.Error.ErrorCode != js.JSErrCodeMessageNotFound {
			return next.Error
		}
		return err
	})
	return next.Message.Sequence, err
}

// Acknowledge waits for the server's confirmation of the last message only. The server handles them in order.
func (s *source) Acknowledge(ctx context.Context, list []driver.Received) error {
	for i, m := range list {
		if err := s.settle(ctx, m, "+ACK", i == len(list)-1); err != nil {
			return err
		}
	}
	if len(list) > 0 {
		s.memory.mu.Lock()
		defer s.memory.mu.Unlock()
		s.memory.floor = max(s.memory.floor, list[len(list)-1].Tag)
	}
	return nil
}

// Locate implements driver.Locator.
func (s *source) Locate(m driver.Received) (where, skip string) {
	return fmt.Sprintf("sequence %d of stream %s", m.Position, s.stream), ""
}

// Reject terminates the message. The server then publishes an advisory with its sequence and the reason.
func (s *source) Reject(ctx context.Context, m driver.Received, why error) error {
	return s.settle(ctx, m, fmt.Sprintf("+TERM %.200s", why), true)
}

func (s *source) settle(ctx context.Context, m driver.Received, verb string, confirm bool) error {
	s.mu.Lock()
	d, ok := s.unacked[m.Tag]
	s.mu.Unlock()
	if !ok {
		return fmt.Errorf("sequence %d is not awaiting an acknowledgement", m.Tag)
	}
	s.memory.mu.Lock()
	s.memory.progress.Next = max(s.memory.progress.Next, m.Tag+1)
	s.memory.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.unacked, m.Tag)
	}()
	if !confirm {
		return s.explain(s.nc.Publish(d.reply, []byte(verb)))
	}
	return s.call(ctx, func(ctx context.Context) error {
		_, err := s.nc.RequestWithContext(ctx, d.reply, []byte(verb))
		return err
	})
}
