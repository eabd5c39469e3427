package control

import (
	"math"
	"time"
)

// HistoryLimits bound what a queue keeps for its readers. A limit of 0 is none. A queue without limits keeps no
// history, unless it is a stream. Any other value needs cluster version 9.
type HistoryLimits struct {
	Age   Duration `json:"age,omitzero"`
	Bytes uint64   `json:"bytes,omitzero"` // of the stored bodies, with 256 bytes more for each
}

// KeepsHistory reports whether the queue's messages can be read again.
func (s QueueSpec) KeepsHistory() bool { return s.Stream || s.History != HistoryLimits{} }

// KeepsLessHistory reports whether the spec can cut messages that an earlier one keeps.
func (s QueueSpec) KeepsLessHistory(earlier QueueSpec) bool {
	lower := func(limit, before uint64) bool { return limit != 0 && (before == 0 || limit < before) }
	now, before := s.History, earlier.History
	return earlier.KeepsHistory() &&
		(!s.KeepsHistory() || lower(uint64(now.Age), uint64(before.Age)) || lower(now.Bytes, before.Bytes))
}

// validateHistory returns an error for the first field of a spec that does not go with its history.
func (s *QueueSpec) validateHistory(refuse func(string, string, ...any) *Error) *Error {
	const forWorkers = "is for workers, and a stream has none; spec.history bounds a stream"
	switch {
	case !s.KeepsHistory():
	case s.History.Age != 0 && s.History.Age < Duration(time.Second):
		return refuse("spec.history.age", "%v: at least 1s is needed", time.Duration(s.History.Age))
	case s.History.Bytes > math.MaxInt64:
		return refuse("spec.history.bytes", "%d: at most %d are allowed", s.History.Bytes, int64(math.MaxInt64))
	case s.Lifetime != Lifetime{}:
		return refuse("spec.lifetime", "would delete the queue's history with it; leave one of them out")
	case !s.Stream && s.Delivery.RejectPublishDLX:
		return refuse("spec.delivery.rejectPublishDlx", "stores refused messages, which readers of the history must "+
			"not get; use rejectPublish")
	case !s.Stream:
	case s.Delivery != DeliveryPolicy{}:
		return refuse("spec.delivery", forWorkers)
	case s.Limits != QueueLimits{MessageBytes: s.Limits.MessageBytes}:
		return refuse("spec.limits", "apart from messageBytes "+forWorkers)
	}
	return nil
}

// admitHistory refuses a change of spec.stream, and one that cuts history without CutHistory. old may be nil.
func (m *Mutation) admitHistory(old *Queue) *Error {
	switch {
	case old == nil:
	case old.Spec.Stream != m.Queue.Stream:
		return invalid(KindQueue, m.Name, "spec.stream", "spec.stream is %v and cannot be changed; delete the queue first",
			old.Spec.Stream)
	case m.Queue.KeepsLessHistory(old.Spec) && !m.CutHistory:
		return invalid(KindQueue, m.Name, "spec.history", "spec.history would keep less than it does now, and messages "+
			"would be lost; keep the limits, or allow that with --cut-history")
	}
	return nil
}

// admitSink refuses a sink of a stream. The connector may be nil.
func (t queueTable) admitSink(name string, c *ConnectorSpec) *Error {
	if c != nil && c.Direction == "sink" && t[c.Queue] != nil && t[c.Queue].Spec.Stream {
		return invalid(KindConnector, name, "spec.queue", "spec.queue %q is a stream, from which a sink cannot take "+
			"messages; use a queue with spec.history", c.Queue)
	}
	return nil
}

func (m *Mutation) writeCutHistory(add func([]byte)) {
	if m.CutHistory {
		add([]byte{1})
	}
}

func (m *Mutation) readCutHistory(d *decoder) {
	if m.CutHistory = d.Bool(); !m.CutHistory {
		d.Fail("the value is the default")
	}
}
