package operations

import (
	"fmt"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
)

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
