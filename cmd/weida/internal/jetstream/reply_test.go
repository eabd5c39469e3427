package jetstream

import (
	"testing"

	"github.com/nats-io/nats.go"
)

func TestSinkIgnoresAReplyWithAnotherSubject(t *testing.T) {
	t.Parallel()
	confirmed := 0
	s := &sink{
		conn: &conn{remote: &remote{stream: "s"}}, inbox: "_INBOX.a.",
		pending: map[uint64]publish{1: {done: func(error) { confirmed++ }}},
	}
	ack := []byte(`{"stream":"s","seq":1}`)
	for _, subject := range []string{"x", "1", "_INBOX.b.1"} {
		if s.answered(&nats.Msg{Subject: subject, Data: ack}); confirmed != 0 {
			t.Fatalf("the subject %q confirmed a message", subject)
		}
	}
	if s.answered(&nats.Msg{Subject: "_INBOX.a.1", Data: ack}); confirmed != 1 {
		t.Errorf("%d confirmations", confirmed)
	}
}
