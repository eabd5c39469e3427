package admin

import (
	"strings"

	"weida/broker/api/status"
	"weida/internal/lists"
)

// noticedQueuesMax bounds the series of weida_notice for each reason, so that they do not grow with the queues.
const noticedQueuesMax = 20

// noticeReasons returns each reason of a queue's notices once.
func noticeReasons(l *status.Live) (reasons []string) {
	for _, n := range status.NoticesOf(l) {
		reasons = lists.AppendNew(reasons, n.Reason)
	}
	return reasons
}

// emitFirstNotices emits the notices of a queue, unless the scrape has enough of their reasons. sent counts those.
func emitFirstNotices(e emit, sent map[string]int, l *status.Live) {
	for _, reason := range noticeReasons(l) {
		if sent[reason] < noticedQueuesMax {
			sent[reason]++
			_, name, _ := strings.Cut(status.NoticesOf(l)[0].Object, "/")
			e.put("weida_notice", 1, name, reason)
		}
	}
}
