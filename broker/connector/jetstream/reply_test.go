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

func TestSinkConfirmsOnlyAnAcknowledgementOfItsStream(t *testing.T) {
	t.Parallel()
	for reply, want := range map[string]bool{
		`{"stream":"s","seq":10}`:                                      true,
		`{"stream":"s", "seq":1}`:                                      true,
		`{"stream":"s","seq":1,"duplicate":true}`:                      true,
		`{"stream":"s","seq":0}`:                                       false,
		`{"stream":"s","seq":}`:                                        false,
		`{"stream":"s","seq":1`:                                        false,
		`{"stream":"t","seq":1}`:                                       false,
		`{"stream":"s","seq":1,"error":{"code":400,"err_code":10054}}`: false,
	} {
		confirmed := false
		s := &sink{
			conn: &conn{remote: &remote{stream: "s"}}, inbox: "_INBOX.a.",
			pending: map[uint64]publish{1: {done: func(err error) { confirmed = err == nil }}},
		}
		if s.answered(&nats.Msg{Subject: "_INBOX.a.1", Data: []byte(reply)}); confirmed != want {
			t.Errorf("%s: confirmed is %v", reply, confirmed)
		}
	}
}
