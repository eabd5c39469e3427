package amqp

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
)

var valueSection, annotationsSection = []byte{0, 0x53, 0x77}, []byte{0, 0x53, 0x72}

func dataSection(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0, 0x53, 0x75, 0xb0}, uint32(len(body))), body...)
}

// nested returns a value that is described depth times.
func nested(depth int) []byte { return append(bytes.Repeat([]byte{0, 0x44}, depth), null...) }

// claiming returns nested lists or maps that each claim 65536 elements, and padding that makes the claim plausible.
func claiming(code byte, depth int) []byte {
	return append(bytes.Repeat([]byte{code, 0, 1, 0, 4, 0, 1, 0, 0, 0x43}, depth), bytes.Repeat(null, 1<<16+4)...)
}

// unfitEncodings are messages that go-amqp cannot decode, by a part of the reason. It panics at the keys.
var unfitEncodings = []struct {
	why     string
	encoded []byte
}{
	{"a map key", slices.Concat(annotationsSection, []byte{0xc1, 5, 2, 0xa0, 1, 'k', 0x40})},
	{"a map key", slices.Concat(annotationsSection, []byte{0xc1, 3, 2, 0x45, 0x40})},
	{"a map key", slices.Concat(valueSection, []byte{0xc1, 5, 2, 0, 0x44, 0x45, 0x40})},
	{"a map key", slices.Concat(valueSection, []byte{0xe0, 7, 1, 0xc1, 5, 2, 0, 0x44, 0x45, 0x40})},
	{"nested", slices.Concat(valueSection, nested(depthMax))},
	{"nested", slices.Concat(valueSection, claiming(0xd0, 1000))},
	{"more than 16384 values", slices.Concat(valueSection, claiming(0xd0, 10))},
	{"more than 16384 values", slices.Concat(valueSection, []byte{0xf0, 0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, 0x44})},
	{"more than 16384 values", bytes.Repeat(dataSection(nil), valuesMax)},
	{"malformed", slices.Concat(valueSection, []byte{0xc1, 2, 1, 0x40, 0x40})},
	{"malformed", dataSection([]byte("cut"))[:10]},
	{"char", slices.Concat(valueSection, []byte{0x73, 0, 0, 0, 'a'})},
}

// openSource returns a source whose link has credit.
func openSource(t *testing.T, b *mockBroker, policy map[string]string) (driver.Source, *mockLink) {
	s, err := startBroker(t, b).remote(true, policy).OpenSource(deadline(t), options())
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	opened, _ := s.(*source)
	opened.size = 1
	must(t, opened.issueCredit())
	l := await(t, b.links)
	l.next(t, codeFlow)
	return s, l
}

// part sends one frame of a message.
func (l *mockLink) part(payload, more, aborted []byte) {
	fields := [][]byte{uintOf(0), uintOf(l.sent), {0xa0, 1, byte(l.sent)}, uintOf(0), no, more, null, null, null, aborted}
	l.write(append(composite(codeTransfer, fields...), payload...))
}

// transferIn sends a message in frames with size bytes of it.
func (l *mockLink) transferIn(size int, payload []byte) {
	for ; len(payload) > size; payload = payload[size:] {
		l.part(payload[:size], []byte{0x56, 1}, null)
	}
	l.part(payload, []byte{0x56, 0}, null)
	l.sent++
}

func TestUndecodableMessageIsUnfit(t *testing.T) {
	t.Parallel()
	s, l := openSource(t, new(mockBroker), nil)
	messages, _ := receiver(t, s)
	rejecter, _ := s.(driver.Rejecter)
	check := func(why string, encoded []byte) {
		l.transferIn(60_000, encoded)
		m := await(t, messages)
		if m.Unfit == nil || !strings.Contains(m.Unfit.Error(), why) {
			t.Fatalf("%.20x gives %v, want %q", encoded, m.Unfit, why)
		}
		must(t, rejecter.Reject(deadline(t), m, m.Unfit))
		if f := l.next(t, codeDisposition).fields; f[1] != uint32(l.sent-1) {
			t.Errorf("the disposition is %v", f)
		}
	}
	for _, c := range unfitEncodings {
		check(c.why, c.encoded)
	}
	check("nested", slices.Concat(valueSection, nested(3<<20))) // enough to overflow the stack

	l.transferIn(1, slices.Concat(annotationsSection, []byte{0xc1, 0, 2}, symbol("x-a"), nested(depthMax-2),
		dataSection([]byte("fit"))))
	if m := await(t, messages); m.Unfit != nil || string(m.Body) != "fit" {
		t.Errorf("the next message is %+v", m)
	}
}

// The broker states a limit, which go-amqp would apply to the larger form that the guard gives it.
func TestMessageAboveSizeLimitIsUnfit(t *testing.T) {
	t.Parallel()
	const limit, bodyMax = 100, 92
	s, l := openSource(t, &mockBroker{sendMax: limit}, map[string]string{"maxMessageBytes": "100"})
	messages, _ := receiver(t, s)
	for _, frame := range []int{1, 50, 2000} {
		for _, size := range []int{bodyMax, bodyMax + 1, 1000, 0} {
			l.part(make([]byte, limit), yes, no)
			l.part(nil, yes, yes) // an aborted message does not count
			l.transferIn(frame, dataSection(make([]byte, size)))
			m := await(t, messages)
			tooLarge := m.Unfit != nil && strings.Contains(m.Unfit.Error(), "policy.maxMessageBytes, which is 100")
			if size > bodyMax && !tooLarge || size <= bodyMax && (m.Unfit != nil || len(m.Body) != size) {
				t.Errorf("%d bytes in frames of %d give %d bytes and %v", size, frame, len(m.Body), m.Unfit)
			}
		}
	}
}

// The broker has credit for all messages at once, and the source has space for only one.
func TestLargeMessagesWaitInBroker(t *testing.T) {
	t.Parallel()
	s, l := openSource(t, new(mockBroker), nil)
	body := bytes.Repeat([]byte("large"), 300<<10)
	opened, _ := s.(*source)
	opened.guard.waiting.Add(prefetchBytes - int64(len(body)))
	toSend := make(chan int, 3)
	defer close(toSend)
	go func() {
		for n := range toSend {
			for range n {
				l.transferIn(60_000, dataSection(body))
			}
		}
	}()
	toSend <- 3
	for range 2 { // Close finds the guard paused
		for opened.guard.waiting.Load() < prefetchBytes {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(20 * time.Millisecond)
		if excess := opened.guard.waiting.Load() - prefetchBytes; excess >= int64(len(body)) {
			t.Fatalf("the guard has read %d bytes beyond its limit", excess)
		}
		// The next message may arrive as soon as Receive has taken one, and join the batch.
		batch, err := s.Receive(deadline(t))
		if err != nil || len(batch) == 0 || !bytes.Equal(batch[0].Body, body) {
			t.Fatalf("Receive gives %d messages and %v", len(batch), err)
		}
		toSend <- len(batch)
	}
}

func TestMalformedFrameEndsConnection(t *testing.T) {
	t.Parallel()
	for _, frame := range [][]byte{
		append(composite(codeFlow, nested(1000)), 0), make([]byte, frameMax), composite(codeTransfer, uintOf(0))[:14],
	} {
		s, l := openSource(t, new(mockBroker), nil)
		go l.write(frame)
		if _, err := s.Receive(deadline(t)); verdict(err) != driver.Unreachable ||
			!strings.Contains(err.Error(), "no valid AMQP 1.0 frame") {
			t.Errorf("%.20x gives %v", frame, err)
		}
	}
}

// No message may make go-amqp panic.
func FuzzUnmarshal(f *testing.F) {
	for _, c := range unfitEncodings {
		f.Add(c.encoded[:min(len(c.encoded), 300)])
	}
	encoded, err := (&goamqp.Message{
		Header: &goamqp.MessageHeader{TTL: time.Second}, Properties: &goamqp.MessageProperties{MessageID: goamqp.UUID{1}},
		Annotations:           goamqp.Annotations{"a": []string{"b"}, int64(1): []map[value]value{{"c": 1.5}}},
		ApplicationProperties: map[string]value{"d": time.UnixMilli(1)}, Footer: goamqp.Annotations{"e": []value{true}},
		Data: [][]byte{{1}},
	}).MarshalBinary()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(encoded)
	f.Fuzz(func(t *testing.T, encoded []byte) {
		m, err := unmarshal(encoded)
		if err != nil {
			return
		}
		if stored, err := decode(m); err == nil && stored.Headers.Validate() != nil {
			t.Errorf("the headers %q are invalid", stored.Headers)
		}
	})
}
