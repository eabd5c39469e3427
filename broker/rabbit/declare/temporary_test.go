package declare

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/endpoint"
)

func TestTemporaryQueuesAreDelayedAndThenRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queues := temporaryQueues{most: 1000, perSecond: 2}
		reserve := func(client byte) (time.Duration, error) {
			return queues.reserve(endpoint.Fingerprint{client}, func(f func(*control.State)) { f(control.NewState()) })
		}
		for i := range 40 {
			want := time.Duration(max(0, i+1-2*burstSeconds)) * time.Second / 2
			if delay, err := reserve(1); delay != want || err != nil {
				t.Fatalf("queue %d waits %v, %v; want %v", i, delay, err, want)
			}
		}
		_, err := reserve(1)
		if e, ok := errors.AsType[*Error](err); !ok || e.Code != ResourceError ||
			!strings.Contains(e.Reason, "more than 2 temporary queues a second") {
			t.Errorf("beyond the rate: %v", err)
		}
		if delay, err := reserve(2); delay != 0 || err != nil {
			t.Errorf("another client waits %v, %v", delay, err)
		}
		time.Sleep(time.Second)
		if _, err := reserve(1); err != nil {
			t.Errorf("a second later: %v", err)
		}
	})
}

func TestOwnPrefix(t *testing.T) {
	for _, c := range []struct{ host, admin, consume, publish, want string }{
		{"", "*", "*", "*", ""},
		{"", "amq.gen-*", "amq.gen-*", "", ""},
		{"shop/", "shop/*", "shop/*", "", "shop/"},
		{"", "jobs orders.*", "orders.*", "", "orders."},
		{"", "a.* b.*", "b.* a.*", "b.*", "b."},
		{"", "a.*", "a.x.*", "", "a.x."},
		{"shop/", "other/* shop/eu.*", "*", "", "shop/eu."},
		{"shop/", "other/*", "other/*", "", "shop/"},
	} {
		who := access.Principal{Role: endpoint.RoleClient, Permissions: access.Permissions{
			Admin: strings.Fields(c.admin), Consume: strings.Fields(c.consume), Publish: strings.Fields(c.publish),
		}}
		if got := ownPrefix(who, c.host, "amq.gen-X"); got != c.want {
			t.Errorf("%+v: the prefix is %q", c, got)
		}
	}
}
