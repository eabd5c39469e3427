package amqp

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"weida/broker/wire/amqp/frame"
)

// confirmsAfter finishes messages in an order, with a negative tag for a nack, and describes the unwritten output.
func confirmsAfter(t *testing.T, order ...int) string {
	t.Helper()
	ch := &publishing{channelLink: &channelLink{conn: new(connection), outlet: outlet{number: 1}}}
	ch.conn.out.running, ch.outstanding.confirms = true, true // nothing is written
	messages := make([]publication, 10)
	for i := range messages {
		ch.outstanding.add(&messages[i])
	}
	for _, tag := range order {
		ch.finish(&messages[max(tag, -tag)-1], tag > 0)
	}
	output := ch.conn.out.queue[0].frames
	if got := ch.conn.out.bytes.Load(); got != int64(len(output)) {
		t.Errorf("the writer counts %d of %d bytes", got, len(output))
	}
	var words []string
	in := frame.NewReader(bytes.NewReader(output), frame.MaxSize)
	for f, err := in.Next(); err == nil; f, err = in.Next() {
		switch m, _ := frame.ParseMethod(f.Payload); m := m.(type) {
		case *frame.BasicAck:
			words = append(words, fmt.Sprint(map[bool]string{true: ".."}[m.Multiple], m.DeliveryTag))
		case *frame.BasicNack:
			words = append(words, fmt.Sprint("!", m.DeliveryTag))
		}
	}
	return strings.Join(words, " ")
}

func TestCumulativeConfirmsCoverOnlyFinishedMessages(t *testing.T) {
	t.Parallel()
	for want, order := range map[string][]int{
		"..3":           {1, 2, 3},
		"2 3 4":         {2, 3, 4},
		"2 3 1 ..5":     {2, 3, 1, 4, 5},
		"..2 4 5 3 6":   {1, 2, 4, 5, 3, 6},
		"1 !2 ..4":      {1, -2, 3, 4},
		"!3 ..2 ..5":    {-3, 1, 2, 4, 5},
		"1 3 2 !4 5 !6": {1, 3, 2, -4, 5, -6},
	} {
		if got := confirmsAfter(t, order...); got != want {
			t.Errorf("%v: got %q, want %q", order, got, want)
		}
	}
}
