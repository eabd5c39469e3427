package declare

import (
	"context"
	"math"
	"slices"
	"strconv"

	"weida/broker/control"
	"weida/internal/admin/definitions"
	"weida/internal/admin/harm"
	"weida/internal/admin/status"
)

// Stored policies can give a resource other values than the imported ones of the same file: it may have been changed
// or declared since. This file checks that their replacement loses no message, and reports one that has not finished.

// CheckReplacement returns a refusal if a resource would lose messages when policies replace the imported ones.
func (s *Scope) CheckReplacement(ctx context.Context, r Resource, list definitions.Policies) error {
	var isForeign bool
	s.Read(func(state *control.State) { isForeign = mayBeOfOtherHost(state, s.Prefix, r.Name) })
	if isForeign {
		list = nil
	}
	if r.Kind == control.KindExchange {
		return s.checkExchangeReplacement(r.Name, list)
	}
	q, exists := s.ReadQueue(r.Name)
	if !exists || IsDeleting(&q) {
		return nil
	}
	after, err := s.specAfterReplacement(&q, list)
	switch {
	case err != nil:
		return mismatch("%v", err)
	case q.Spec.Delivery.KeepsDeadLetters() && !after.Delivery.KeepsDeadLetters():
		return mismatch("it would lose its dead-letter route; add a policy that gives one to its name and type, and " +
			"delete that afterwards if you do not need it")
	case !harm.DropsPresent(q.Spec.Delivery, after.Delivery, &status.Live{Ready: math.MaxUint64, Bytes: math.MaxUint64}):
		return nil
	}
	live, err := s.live(ctx, &q)
	if err == nil && harm.DropsPresent(q.Spec.Delivery, after.Delivery, live) {
		return mismatch("it has more messages than its new maximum length; consume them first, or raise that length")
	}
	return err
}

func (s *Scope) specAfterReplacement(q *control.Queue, list definitions.Policies) (control.QueueSpec, error) {
	var mark control.Definition
	if q.Status.Defaults != nil {
		s.Read(func(state *control.State) { mark = markOf(state, q.Status.Defaults.From) })
	}
	if mark.Metadata.Name == "" {
		return list.Queue(q, s.Prefix)
	}
	return list.QueueWithoutImport(q, s.Prefix, definitions.MarkOf(&mark.Spec))
}

func (s *Scope) checkExchangeReplacement(name string, list definitions.Policies) error {
	e, _ := s.readExchange(name)
	if err := list.CheckExchangeTies(name, &e.Spec, s.Prefix); err != nil {
		return mismatch("%v", err)
	}
	if e.Spec.AlternateExchange != "" && list.Exchange(name, e.Spec, s.Prefix).AlternateExchange == "" {
		return mismatch("it would lose its alternate exchange; add a policy that gives it one, and delete that " +
			"afterwards if you do not need it")
	}
	return nil
}

// unfinishedReplacements returns a text on the virtual hosts that have both kinds of policies, or "".
func (d *Declarer) unfinishedReplacements() string {
	var hosts []string
	d.Read(func(state *control.State) {
		for _, stored := range state.Definitions() {
			if stored.Spec.Type == definitions.MarkType || stored.Spec.Type == definitions.PendingType {
				hosts = append(hosts, stored.Spec.VirtualHost)
			}
		}
		slices.Sort(hosts)
		hosts = slices.DeleteFunc(slices.Compact(hosts), func(host string) bool { return !d.policies.isMixed(state, host) })
	})
	if len(hosts) == 0 {
		return ""
	}
	for i, host := range hosts {
		hosts[i] = strconv.Quote(host)
	}
	return "stored policies have not fully replaced the imported ones in the virtual hosts " + joinSome(hosts) +
		"; unless a request is still doing that, POST the definitions again"
}
