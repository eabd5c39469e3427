package session

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/wire"
)

// describeQueue answers ASK_QUEUE. The admin API shows the spec and the counts to the same keys.
func (s *session) describeQueue(ctx context.Context, w io.Writer, f wire.AskQueue) {
	q, _, refused := s.server.locator.find(ctx, f.Queue)
	if refused == nil {
		refused = s.confirm(ctx, q)
	}
	if refused != nil {
		s.refuse(w, refused)
		return
	}
	k := q.Counts()
	var view status.QueueInfo
	view.Live = &status.Live{
		Ready: k.Ready, Unsettled: k.Unsettled, Delayed: k.Delayed, Dead: k.Dead,
		Bytes: k.Bytes - k.Present()*queue.MessageCost, Consumers: q.Stats().Consumers,
	}
	view.Metadata.Name, view.Metadata.UID, view.Spec = q.Name(), uint64(q.ID()), q.Spec()
	if view.Spec.Delivery.MaxLengthBytes != 0 {
		view.BodyBytes = q.BodyBytes()
	}
	if view.Spec.Delivery.HasMaxLength() {
		view.Drops = q.Drops()
	}
	if info, _, none := q.History(); none == nil {
		view.Live.History = status.HistoryOf(info, q.Readers(), time.Now())
	}
	encoded, _ := json.Marshal(&view) // every queue can be encoded
	s.reply(w, &wire.QueueInfo{Description: string(encoded)}, nil)
}
