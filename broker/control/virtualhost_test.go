package control

import (
	"strings"
	"testing"

	"weida/broker/control/feature"
)

func TestVirtualHost(t *testing.T) {
	r := newPolicyRegistry(t, MaintenanceVersion)
	r.apply("shop/q", QueueSpec{VirtualHost: "shop"}, "spec.virtualHost needs cluster version 8")
	r.do(Command{Raise: &Raise{To: feature.RoutedDeadLetters}})
	r.apply("shop/q", QueueSpec{VirtualHost: "sho"}, "spec.virtualHost")
	for _, host := range []string{"shop", "/"} {
		r.apply("shop/q", QueueSpec{VirtualHost: host}, "")
		restored, err := Restore(r.s.Snapshot())
		if err != nil || restored.Queues()[0].Spec.VirtualHost != host {
			t.Errorf("the host %q is lost: %v", host, err)
		}
	}
}

func TestVirtualHostOfAnExchange(t *testing.T) {
	r := newPolicyRegistry(t, feature.ExchangeHosts-1)
	change := exchangeChange(Apply, "mail/out", "")
	change.Mutation.Exchange.VirtualHost = "/"
	if err := r.do(change).Err; err == nil || !strings.Contains(err.Message, "virtualHost needs cluster version 9") {
		t.Errorf("cluster version 8 has answered %v", err)
	}
	r.do(Command{Raise: &Raise{To: feature.ExchangeHosts}})
	r.do(change)
	restored, err := Restore(r.s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	if e, _ := restored.Exchange("mail/out"); e.Spec.VirtualHost != "/" {
		t.Errorf("the snapshot has %+v", e.Spec)
	}
	if ValidateExchange("mail/out", ExchangeSpec{VirtualHost: "shop"}) == nil {
		t.Error("a host that is no part of the name is valid")
	}
}

// The client that has set the default exchange needs the permission on each queue that a key names.
func TestDefaultExchangeChecksEachQueue(t *testing.T) {
	r := newPolicyRegistry(t, MaintenanceVersion)
	r.do(clientChange("app", &ClientSpec{Consume: []string{"shop/q"}, Publish: []string{"shop/open*"}}))
	change := queueChange(Apply, "shop/q")
	change.Mutation.Queue.Delivery.DeadLetterExchange, change.Mutation.By = "shop/amq.default", "app"
	uid := r.do(change).Queue.Metadata.UID
	r.apply("shop/open", QueueSpec{}, "")
	r.apply("shop/secret", QueueSpec{}, "")
	if r.s.DeadLettersDenied(uid) == "" {
		t.Error("cluster version 7 knows the default exchange")
	}
	r.do(Command{Raise: &Raise{To: feature.RoutedDeadLetters}})
	if why := r.s.DeadLettersDenied(uid); why != "" {
		t.Error(why)
	}
	r.leads(uid, "open", "shop/open")
	r.leads(uid, "open2", "does not exist")
	r.leads(uid, "secret", "client app may not publish")
	r.leads(uid, "unknown", "client app may not publish")
	r.leads(uid, "", "names no queue")
	r.do(exchangeChange(Apply, "shop/amq.default", ""))
	if r.s.DeadLettersDenied(uid) == "" {
		t.Error("an exchange of that name needs no permission")
	}
}
