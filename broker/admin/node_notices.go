package admin

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/traffic"
)

// addNotices adds the notices of a queue that this node leads. Whatever is listed here reaches the cluster's status,
// the queue's conditions, the console and the metrics. Each new reason needs a rule in alerts.yaml.
func (o *Operations) addNotices(live *status.Live, q *engine.Queue) {
	k, exists := o.registry.QueueOf(uint64(q.ID()))
	if !exists {
		return
	}
	report := q.Traffic()
	var bodies uint64
	if report.Unfit > 0 && k.Spec.Delivery.MaxLengthBytes != 0 {
		q.Read(func(s *queue.State) { bodies = s.ReadyBytes() + report.UnfitBody })
	}
	list := slices.Concat(
		fullNotices(&k.Spec, q.Counts(), report.Unfit, bodies),
		burstNotices(report.Bursts, k.Spec.Delays),
		readerNotices(live.History),
		restoringNotices(&k.Spec),
		o.defaultsNotices(k.Metadata.Name),
	)
	live.Refused = report.Refused
	setNotices(live, k.Metadata.Name, list)
}

func setNotices(live *status.Live, queue string, list []status.Notice) {
	for i := range list {
		list[i].Object = status.QueueGroup(queue)
	}
	if len(list) > 0 {
		live.Notices = new(list)
	}
}

// fullNotices returns a notice if a queue is at one of its limits. A limit in bytes is seldom met exactly. It also
// counts as reached while there is no room for the last refused publish, which had unfit bytes. bodies is the size
// of the bodies of that publish and of the ready messages.
func fullNotices(spec *control.QueueSpec, c queue.Counts, unfit, bodies uint64) []status.Notice {
	full := func(reason, format string, args ...any) []status.Notice {
		message := fmt.Sprintf(format, args...) + "; consume messages, or raise the limit"
		return []status.Notice{{State: "full", Reason: reason, Message: message}}
	}
	const refuses = ", and refuses publishes"
	limits, p := &spec.Limits, &spec.Delivery
	rejects := p.RejectPublish || p.RejectPublishDLX
	atLength := p.MaxLength != 0 && c.Ready-c.Blocked >= p.MaxLength
	switch {
	case limits.Messages != 0 && c.Present() >= limits.Messages:
		return full(status.ReasonFull, "it has reached its limits.messages of %d"+refuses, limits.Messages)
	case limits.Bytes != 0 && c.Bytes+unfit+queue.MessageCost > limits.Bytes:
		return full(status.ReasonFull, "it has reached its limits.bytes of %d"+refuses, limits.Bytes)
	case atLength && rejects:
		return full(status.ReasonFull, "it has reached its delivery.maxLength of %d"+refuses, p.MaxLength)
	case p.MaxLengthBytes != 0 && rejects && c.Ready > 0 && bodies > p.MaxLengthBytes:
		return full(status.ReasonFull, "it has reached its delivery.maxLengthBytes of %d"+refuses, p.MaxLengthBytes)
	case atLength:
		fate := "deletes"
		if p.KeepsDeadLetters() {
			fate = "dead-letters"
		}
		return full(status.ReasonAtMaxLength, "it has reached its delivery.maxLength of %d, so each publish %s its oldest "+
			"message", p.MaxLength, fate)
	}
	return nil
}

const noRoute = "; a dead-letter queue would keep them"

// causes has the reason and the explanation of each cause.
var causes = map[traffic.Cause]struct{ reason, text string }{
	traffic.MessagesLimit: {status.ReasonRefused, "at its limits.messages"},
	traffic.BytesLimit:    {status.ReasonRefused, "at its limits.bytes"},
	traffic.LengthLimit:   {status.ReasonRefused, "at its delivery.maxLength or maxLengthBytes"},
	traffic.GroupLimit:    {status.ReasonRefused, "for groups at its limits.groupMessages"},
	traffic.TooManyGroups: {status.ReasonRefused, "for new groups, because it has as many groups as a queue can have"},
	traffic.BadGroup:      {status.ReasonRefused, "with a group that is too long, or that needs groupConcurrency"},
	traffic.TooLarge:      {status.ReasonRefused, "above its limits.messageBytes or limits.bytes, or a node's messageMax"},
	traffic.DiskFull:      {status.ReasonRefused, "because disks are full"},

	traffic.Expired:       {status.ReasonExpired, "at the end of their ttl" + noRoute},
	traffic.Exhausted:     {status.ReasonExhausted, "after its delivery.maxAttempts" + noRoute},
	traffic.Rejected:      {status.ReasonRejected, "that consumers rejected" + noRoute},
	traffic.Overflowed:    {status.ReasonDropped, "beyond its maximum length, and no dead-letter route led to a queue"},
	traffic.RequesterGone: {status.ReasonDropped, "that were dead letters for an ended consumer of direct reply-to"},

	traffic.SubscriberFull: {status.ReasonDropped, "that were copies of dead letters for another team's full quota"},
}

// burstNotices returns a notice for each cause of recent refusals or drops. delays says that the queue is that of a
// delayed exchange.
func burstNotices(bursts []traffic.Burst, delays bool) (list []status.Notice) {
	for _, b := range bursts {
		cause, state, verb := causes[b.Cause], "dropping messages", "deleted"
		if delays && b.Cause == traffic.Overflowed {
			cause.text = "that had no route when they were due"
		}
		if cause.reason == status.ReasonRefused {
			state, verb = "refusing messages", "refused"
		}
		list = append(list, status.Notice{State: state, Reason: cause.reason, Message: fmt.Sprintf(
			"it has %s messages %s (%d recently, the last %v ago)", verb, cause.text, b.Messages,
			time.Since(b.Last).Round(time.Second))})
	}
	return list
}

// defaultsNotices returns a notice for each cause for which a queue does not get what its defaults ask for.
func (o *Operations) defaultsNotices(name string) (list []status.Notice) {
	o.registry.Read(func(s *control.State) {
		for _, text := range s.MissingDefaults(name) {
			list = append(list, status.Notice{State: "missing defaults", Reason: status.ReasonDefaultsLeftOut, Message: text})
		}
	})
	return list
}

// readerNotices reports the readers that a cut has overtaken, or will overtake soon. h may be nil. The notices have no
// names of readers, because any user of the queue sees them.
func readerNotices(h *status.History) (list []status.Notice) {
	if h == nil {
		return nil
	}
	add := func(state, reason, what string) {
		list = append(list, status.Notice{State: state, Reason: reason, Message: fmt.Sprintf(
			"%s (highest lag: %d messages, %v); see `weida get readers`, and raise spec.history or delete unused readers",
			what, h.SlowestLag, time.Duration(h.SlowestLagSeconds)*time.Second)})
	}
	switch {
	case h.Overtaken > 0:
		add("overtaking readers", status.ReasonReadersOvertaken,
			fmt.Sprintf("it has cut the next messages of %d of its readers", h.Overtaken))
	case h.MissedRecently:
		add("overtaking readers", status.ReasonReadersOvertaken, "its readers have missed messages recently")
	}
	if behind := h.AtRisk - h.Overtaken; behind > 0 {
		add("about to overtake readers", status.ReasonReadersBehind,
			fmt.Sprintf("it will soon cut the next messages of %d of its readers", behind))
	}
	return list
}

// restoringNotices returns a notice while a queue's producers and readers wait for a restore.
func restoringNotices(spec *control.QueueSpec) []status.Notice {
	if !spec.Restoring {
		return nil
	}
	return []status.Notice{{
		State: "restoring", Reason: status.ReasonRestoring,
		Message: "its producers and its readers wait until `weida restore FILE` has loaded it; if that was interrupted, " +
			"run it again",
	}}
}
