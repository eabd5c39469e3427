package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/cmd/weida/internal/wording"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/status"
)

// This file says what disappears with a queue, an exchange or a binding, as far as the caller may see it. It reports no
// failed request, because the change itself does.

// namedBindingsMax is how many bindings of a deleted resource are named. The others are counted.
const namedBindingsMax = 10

// DeletionLosses returns a sentence for each kind of thing that is deleted with a resource.
func DeletionLosses(ctx context.Context, a *adminclient.Client, kind control.Kind, name string) []string {
	l := newLosses(a)
	switch kind {
	case control.KindQueue:
		l.deleteQueue(ctx, name)
	case control.KindExchange:
		l.deleteExchange(ctx, name)
	default:
	}
	return l.sentences
}

// UnbindLosses returns what else is deleted with some bindings of an exchange.
func UnbindLosses(ctx context.Context, a *adminclient.Client, exchange string, list []control.Binding) []string {
	l := newLosses(a)
	l.unbind(ctx, exchange, list)
	return l.sentences
}

// losses follows a removal through the exchanges that are deleted with their last binding.
type losses struct {
	api       *adminclient.Client
	removed   map[sourcedID]bool
	deleted   map[string]bool // exchanges
	sentences []string
}

// sourcedID identifies a binding among those of all exchanges.
type sourcedID struct {
	source string
	BindingID
}

func newLosses(a *adminclient.Client) *losses {
	return &losses{api: a, removed: make(map[sourcedID]bool), deleted: make(map[string]bool)}
}

func (l *losses) say(sentence string) { l.sentences = append(l.sentences, sentence) }

func (l *losses) isRemoved(b status.BindingStatus) bool {
	return l.removed[sourcedID{b.Source, IDOf(b.Binding)}]
}

func (l *losses) deleteQueue(ctx context.Context, name string) {
	q, err := l.api.Queue(ctx, name)
	switch {
	case err != nil:
		return
	case q.Live == nil:
		l.say("any messages that are left at the drain deadline are deleted; its leader gives no count")
	case q.Live.Present() > 0:
		l.say("it has " + wording.Amount(q.Live.Present(), "message") + "; any that are left at the drain deadline " +
			"are deleted")
	}
	if q.Live != nil && q.Live.History != nil && q.Live.History.Messages > 0 {
		l.say("this deletes a history of " + wording.Amount(q.Live.History.Messages, "message"))
	}
	incoming, _ := l.api.BindingsTo(ctx, control.KindQueue, name)
	l.remove(ctx, incoming)
}

func (l *losses) deleteExchange(ctx context.Context, name string) {
	l.deleted[name] = true
	outgoing, err := l.api.Bindings(ctx, name, adminclient.ListOptions{})
	if err != nil {
		return
	}
	incoming, _ := l.api.BindingsTo(ctx, control.KindExchange, name)
	incoming = slices.DeleteFunc(incoming, func(b status.BindingStatus) bool { return b.Source == name })
	l.remove(ctx, append(outgoing, incoming...))
	exchanges, _ := l.api.List(ctx, control.KindExchange)
	for _, it := range exchanges {
		if !l.deleted[it.Metadata.Name] && adminclient.As[control.Exchange](it).Spec.AlternateExchange == name {
			l.say(wording.Resource(it.Kind, it.Metadata.Name) + " loses its alternate exchange, so no queue gets the " +
				"messages that it cannot route")
		}
	}
}

// remove names the bindings of a deleted resource.
func (l *losses) remove(ctx context.Context, list []status.BindingStatus) {
	list = slices.DeleteFunc(list, l.isRemoved)
	if len(list) == 0 {
		return
	}
	var named []string
	bySource := make(map[string][]control.Binding)
	for _, b := range list {
		bySource[b.Source] = append(bySource[b.Source], b.Binding)
		if len(named) < namedBindingsMax {
			named = append(named, describeBinding(b.Source, b.Binding))
		}
	}
	l.say(fmt.Sprintf("this removes %s: %s%s", wording.Amount(uint64(len(list)), "binding"), strings.Join(named, "; "),
		wording.UnlessZero("; and %d more", uint64(len(list)-len(named)))))
	for _, source := range slices.Sorted(maps.Keys(bySource)) {
		l.unbind(ctx, source, bySource[source])
	}
}

// unbind deletes an exchange with autoDelete if it loses its last binding.
func (l *losses) unbind(ctx context.Context, exchange string, list []control.Binding) {
	for _, b := range list {
		l.removed[sourcedID{exchange, IDOf(b)}] = true
	}
	e, err := l.api.Exchange(ctx, exchange)
	if err != nil || !e.Spec.AutoDelete || l.deleted[exchange] {
		return
	}
	now, _ := l.api.Bindings(ctx, exchange, adminclient.ListOptions{})
	stays := func(b status.BindingStatus) bool { return !l.isRemoved(b) }
	if len(now) > 0 && len(now) >= int(e.Status.Bindings) && !slices.ContainsFunc(now, stays) {
		l.say(wording.Resource(control.KindExchange, exchange) + " has autoDelete, so it is deleted with its last binding")
		l.deleteExchange(ctx, exchange)
	}
}

func describeBinding(source string, b control.Binding) string {
	return strings.TrimSpace(fmt.Sprintf("%s -> %s key %q %s", wording.Resource(control.KindExchange, source),
		wording.Resource(TargetOf(b)), b.Key, DescribeHeaders(b)))
}
