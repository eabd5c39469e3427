package status

import (
	"strings"
	"testing"
	"time"

	"weida/broker/control"
)

func TestRemovalWarnings(t *testing.T) {
	type policy = control.DeliveryPolicy
	const second, hour = control.Duration(time.Second), control.Duration(time.Hour)
	live := &Live{Ready: 50, Unsettled: 10, Bytes: 600, OldestAgeSeconds: 60}
	for _, c := range []struct {
		before, after policy
		live          *Live
		want          string // "" is no warning
	}{
		{policy{}, policy{TTL: second}, live, "will delete up to 60 messages"},
		{policy{}, policy{TTL: hour, DeadLetterQueue: "d"}, live, "may dead-letter up to 60 messages"},
		{policy{TTL: hour}, policy{TTLZero: true}, live, "ttl of 0 may delete"},
		{policy{}, policy{TTL: second}, nil, "gives no count"},
		{policy{}, policy{TTL: second}, new(Live), ""},
		{policy{TTL: second}, policy{TTL: hour}, live, ""},
		{policy{}, policy{MaxLength: 5}, live, "will delete 45 messages"},
		{policy{}, policy{MaxLengthZero: true}, live, "will delete 50 messages"},
		{policy{}, policy{MaxLength: 59}, live, "may delete up to 1 message when"},
		{policy{}, policy{MaxLength: 60}, live, ""},
		{policy{}, policy{MaxLength: 5, RejectPublish: true}, live, ""},
		{policy{MaxLength: 5, RejectPublish: true}, policy{MaxLength: 5}, live, "will delete 45 messages"},
		{policy{}, policy{MaxLengthBytes: 599}, live, "maxLengthBytes of 599 may delete"},
		{policy{}, policy{MaxLengthBytes: 600}, live, ""},
		{policy{MaxAttempts: 9}, policy{MaxAttempts: 2}, live, "maxAttempts of 2 may delete"},
		{policy{DeadLetterQueue: "d"}, policy{}, live, "dead-letter route may delete"},
	} {
		list := RemovalWarnings(control.QueueSpec{Delivery: c.before}, control.QueueSpec{Delivery: c.after}, c.live)
		if got := strings.Join(list, "\n"); !strings.Contains(got, c.want) || len(list) != min(len(c.want), 1) {
			t.Errorf("%+v to %+v: got %q, want %q", c.before, c.after, got, c.want)
		}
	}
	if !RemovesMessages(control.QueueSpec{}, control.QueueSpec{Lifetime: control.Lifetime{Expires: hour}}) {
		t.Error("a new expiry has no warning")
	}
}
