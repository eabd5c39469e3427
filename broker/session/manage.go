package session

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"

	"weida/broker/access"
	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/segment"
)

// purge removes all messages that are not being delivered.
func (s *session) purge(ctx context.Context, w io.Writer, f wire.Purge) {
	var e queue.Effect
	q, term, err := s.server.locator.findBacklog(ctx, f.Queue)
	if err == nil {
		if _, denied := s.authorize(ctx, need{access.Admin, f.Queue}); denied != nil { // see leaderDecides
			s.auditDenial(&f, f.Queue, denied)
			s.refuse(w, denied)
			return
		}
		e, err = s.server.locator.ask(ctx, q, queue.Command{Kind: queue.Purge, Session: term.NewSession()})
	}
	s.auditChange(&f, f.Queue, err, slog.Uint64("count", e.Count))
	s.reply(w, &wire.Purged{Count: e.Count, Left: e.Left}, err)
}

// unsubscribe deletes a durable subscription, and ends its consumer.
func (s *session) unsubscribe(ctx context.Context, w io.Writer, f wire.Unsubscribe) {
	q, _, err := s.server.locator.find(ctx, f.Queue)
	if err == nil && (f.Subscription == "" || engine.IsEphemeral(f.Subscription)) {
		err = &wire.Error{Code: wire.NotAllowed, Detail: "The id does not name a durable subscription"}
	}
	if err == nil {
		_, err = s.server.locator.ask(ctx, q, queue.Command{Kind: queue.Unsubscribe, Subscription: f.Subscription})
	}
	s.auditChange(&f, f.Queue, err, slog.String("subscription", f.Subscription))
	s.reply(w, &wire.Done{}, err)
}

// retire deletes a producer id that belongs to the client.
func (s *session) retire(ctx context.Context, w io.Writer, f wire.Retire) {
	var e queue.Effect
	q, term, err := s.server.locator.find(ctx, f.Queue)
	if err == nil {
		err = s.checkProducerID(f.Producer)
	}
	if err == nil {
		e, err = s.server.locator.ask(ctx, q, q.Retire(term, f.Producer, s.owner))
	}
	if err == nil && e.Kind == queue.Owned {
		err = &wire.Error{Code: wire.ProducerOwned, Detail: "The id was " + quote(f.Producer)}
	}
	s.auditChange(&f, f.Queue, err, slog.String("producer", f.Producer))
	s.reply(w, &wire.Done{}, err)
}

// reply ends a stream with f, or with err if that is not nil.
func (s *session) reply(w io.Writer, f wire.Frame, err *wire.Error) {
	if err != nil {
		s.refuse(w, err)
		return
	}
	if werr := write(w, wire.Append(nil, f)); werr != nil {
		s.server.o.Log.Debug("answer not delivered", "frame", f.Type().String(), "err", werr)
	}
}

// peek sends the queue's current messages and changes nothing. The type of the request says how much it tells of
// each.
func (s *session) peek(ctx context.Context, stream channel.Stream, f wire.OpenPeek, request wire.Type) {
	q, _, refused := s.server.locator.findBacklog(ctx, f.Queue)
	if refused == nil {
		refused = s.confirm(ctx, q)
	}
	if refused != nil {
		s.refuse(stream, refused)
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(stream.Context(), cancel)() // a client that left reads no more bodies
	defer context.AfterFunc(s.revoked(), cancel)()
	d := delivery{session: s, queue: q, stream: stream, peek: true}
	end := wire.PeekEnd{Next: f.From, More: true}
	var buf []byte
	bodies := 0
	for left := min(f.Count, PeekMax); ; {
		piece := min(left, peekPiece)
		var found []queue.Message
		found, end.Next, end.More = q.Peek(end.Next, int(piece))
		for i, m := range found {
			if bodies == PeekBodiesMax {
				found, end.Next, end.More = found[:i], m.Offset, true
				break
			}
			if m.Large != nil || payloadLength(&m) > wire.InlineMax {
				bodies++
			}
		}
		s.throttle.pay(ctx, costOf(found))
		times := newDescriber(q)
		var details detailer
		if request == wire.TypeOpenPeekDetails {
			details = s.newDetailer(q, times, found)
		}
		for i := range found {
			giveWay(i)
			if info := times.describe(&found[i]); request != wire.TypeOpenPeek && informs(&info) {
				buf = wire.Append(buf, &info)
			}
			if request == wire.TypeOpenPeekDetails {
				buf = wire.Append(buf, details.describe(&found[i]))
			}
			var err error
			if buf, err = d.append(ctx, buf, &found[i]); err != nil || s.denial() != nil || d.closed != nil {
				q.Log().Debug("peek ended", "err", err)
				s.refuse(stream, cmp.Or(s.denial(), d.closed))
				return
			}
		}
		if left -= piece; left == 0 || !end.More || bodies == PeekBodiesMax {
			break
		}
	}
	if err := write(stream, wire.Append(buf, &end)); err != nil {
		q.Log().Debug("peek ended", "err", err)
	}
}

// costOf estimates the CPU time of sending messages.
func costOf(list []queue.Message) (cost time.Duration) {
	for i := range list {
		cost += messageCost
		if list[i].Large == nil { // a large body costs only what the client chooses to read
			cost += byteCost * time.Duration(min(list[i].Length, segment.MediumMax)) // a compressed one can be longer
		}
	}
	return cost
}

// peekPiece is how many messages a peek looks up at a time, so that a client that does not read holds little memory.
const peekPiece = 32

// quote formats a name that a client chose, cut to a readable length.
func quote(name string) string { return fmt.Sprintf("%.80q", name) }
