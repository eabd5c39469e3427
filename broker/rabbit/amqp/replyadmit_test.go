package amqp

import "testing"

// answerOthers sends n requesters a large reply each, and finds them not to be full.
func answerOthers(s *sentReplies, from, n uint64) {
	for other := from; other < from+n; other++ {
		s.add(other, askAfterBytes)
		s.set(other, 0)
	}
}

func TestOtherRequestersDelayNoQuestion(t *testing.T) {
	var s sentReplies
	s.add(0, 0)
	s.set(0, 0)
	for sent := replyOverhead; sent <= askAfterBytes; sent += replyOverhead {
		answerOthers(&s, 1, 1024)
		if due := s.add(0, replyOverhead); due != (sent == askAfterBytes) {
			t.Fatalf("after %d bytes, due is %v", sent, due)
		}
	}
	answerOthers(&s, 1, 3*countedRequestersMax)
	if !s.add(0, 1) {
		t.Error("the full requester is forgotten")
	}
}

// The count is forgotten after each reply. The chance that none of the replies causes a question is below 1e-27.
func TestForgottenRequesterIsAskedAbout(t *testing.T) {
	var s sentReplies
	for sent := 0; !s.add(0, replyOverhead); sent += replyOverhead {
		if clear(s.bytes); sent > WaitingRepliesMax {
			t.Fatalf("no question is due after %d bytes", sent)
		}
	}
}

func TestCountsOfRequestersAreBounded(t *testing.T) {
	for _, size := range []int64{1, askAfterBytes} {
		var s sentReplies
		for requester := range uint64(3 * countedRequestersMax) {
			if s.add(requester, size); len(s.bytes) > countedRequestersMax {
				t.Fatalf("replies of %d bytes leave %d counts", size, len(s.bytes))
			}
		}
	}
}
