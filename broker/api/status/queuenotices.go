package status

import (
	"slices"

	"weida/broker/control"
)

// The reasons of the notices that a queue's leader reports. The queue does what its spec says, so none of them makes
// the cluster unhealthy.
const (
	ReasonFull        = "Full"        // it is at a limit, and refuses publishes
	ReasonAtMaxLength = "AtMaxLength" // each publish removes its oldest message
	ReasonRefused     = "Refused"     // it has refused publishes recently

	// It has deleted messages recently that no consumer had accepted.
	ReasonExpired   = "Expired"
	ReasonExhausted = "Exhausted"
	ReasonRejected  = "Rejected"
	ReasonDropped   = "Dropped"

	ReasonDefaultsLeftOut = "DefaultsLeftOut" // it does not get what its defaults ask for
)

// CondNotice is the type of a queue's condition that repeats a notice of its leader. It is not in the registry.
const CondNotice = "Notice"

// NoticesOf returns the notices of a queue. l may be nil.
func NoticesOf(l *Live) []Notice {
	if l == nil || l.Notices == nil {
		return nil
	}
	return *l.Notices
}

// TakesNoMessages reports whether a queue cannot write its log, or is full.
func TakesNoMessages(l *Live) bool {
	return l.Trouble != "" || slices.ContainsFunc(NoticesOf(l), func(n Notice) bool { return n.Reason == ReasonFull })
}

// leaderNotices lists what the leaders of the queues report.
func leaderNotices(views []*view) (list []Notice) {
	for _, v := range views {
		if v.leader != nil {
			list = append(list, NoticesOf(v.leader.Live)...)
		}
	}
	return list
}

// withNotices returns a queue's conditions, followed by its notices. l may be nil.
func withNotices(conditions []control.Condition, l *Live) []control.Condition {
	list := slices.Clip(conditions)
	for _, n := range NoticesOf(l) {
		list = append(list, control.Condition{Type: CondNotice, Reason: n.Reason, Message: n.Message})
	}
	return list
}
