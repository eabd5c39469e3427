package apply

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/specset"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// wantedBindings are the bindings of a manifest.
type wantedBindings struct {
	list       []control.Binding
	keepOthers bool
}

// splitBindings returns a manifest as the node takes it, and the bindings that it lists. Those are nil unless it is an
// exchange with spec.bindings.
func splitBindings(m *adminclient.Manifest) (*adminclient.Manifest, *wantedBindings) {
	var spec specset.ExchangeSpec
	if m.Kind != control.KindExchange || json.Unmarshal(m.Spec, &spec) != nil {
		return m, nil
	}
	plain := adminclient.NewManifest(m.Kind, m.Name, spec.Own())
	plain.Version = m.Version
	plain.SetBy = m.SetBy
	plain.Consented, plain.Shown = m.Consented, m.Shown
	if spec.Bindings == nil {
		return plain, nil
	}
	return plain, &wantedBindings{spec.Bindings, spec.KeepOtherBindings}
}

// WithBindings returns an exchange with its bindings in spec.bindings, as a manifest has them.
func WithBindings(it *adminclient.Resource, bindings []status.BindingStatus) (*adminclient.Resource, error) {
	spec := specset.NewExchangeSpec(adminclient.As[control.Exchange](it).Spec, make([]control.Binding, len(bindings)))
	for i := range bindings {
		spec.Bindings[i] = bindings[i].Binding
	}
	encoded, err := json.Marshal(spec)
	if err != nil {
		return nil, err
	}
	const key = `"spec":` // inside a name, the quotes would be escaped
	with := *it
	with.Spec = encoded
	with.JSON = bytes.Replace(it.JSON, append([]byte(key), it.Spec...), append([]byte(key), encoded...), 1)
	return &with, nil
}

func typeOf(exchange *adminclient.Resource) control.ExchangeType {
	return adminclient.As[control.Exchange](exchange).Spec.Type
}

// BindingID identifies a binding among those of one exchange.
type BindingID struct{ queue, exchange, id string }

// IDOf returns a binding's identity.
func IDOf(b control.Binding) BindingID { return BindingID{b.Queue, b.Exchange, b.ID()} }

// AsStored returns the wanted bindings. One that a stored binding with x-match has replaced takes that one's form.
func AsStored(wanted []control.Binding, now []status.BindingStatus) []control.Binding {
	replacing := make(map[BindingID]control.Binding)
	for _, b := range now {
		if plain, states := b.WithoutMatch(); states {
			replacing[IDOf(plain)] = b.Binding
		}
	}
	for _, b := range now {
		delete(replacing, IDOf(b.Binding))
	}
	wanted = slices.Clone(wanted)
	for i, b := range wanted {
		if stored, found := replacing[IDOf(b)]; found && !b.Exact {
			wanted[i].Headers, wanted[i].Types = stored.Headers, stored.Types
		}
	}
	return wanted
}

// TargetOf returns the kind and the name of a binding's target.
func TargetOf(b control.Binding) (control.Kind, string) {
	if b.Exchange != "" {
		return control.KindExchange, b.Exchange
	}
	return control.KindQueue, b.Queue
}

// bindingChanges turn the bindings of an exchange into those of a manifest.
type bindingChanges struct {
	add, remove []control.Binding
	losses      []string // what goes with the removed ones
}

func (c bindingChanges) none() bool { return len(c.add)+len(c.remove) == 0 }

// compareBindings keeps the creators of a binding that routes. One that does not route is bound again by the caller,
// unless the manifest states its creators. The output of `get` therefore revives no binding of a revoked client.
func compareBindings(now []status.BindingStatus, wanted []control.Binding) (c bindingChanges) {
	routes := make(map[BindingID]bool, len(now))
	for _, b := range now {
		routes[IDOf(b.Binding)] = b.Routes
	}
	listed := make(map[BindingID]bool, len(wanted))
	for _, b := range AsStored(wanted, now) {
		routing, exists := routes[IDOf(b)]
		if !listed[IDOf(b)] && (!exists || !routing && len(b.CreatedBy) == 0) {
			c.add = append(c.add, b)
		}
		listed[IDOf(b)] = true
	}
	for _, b := range now {
		if !listed[IDOf(b.Binding)] {
			c.remove = append(c.remove, b.Binding)
		}
	}
	return c
}

// binder changes the bindings of the exchanges in one command's input.
type binder struct {
	api *adminclient.Client
	// pending are the resources that a dry run may not have created, by KIND/NAME.
	pending map[string]bool
	keeps   bool // bindings that a manifest does not list stay
}

func newDryBinder(a *adminclient.Client, input []*adminclient.Manifest) *binder {
	b := &binder{api: a, pending: make(map[string]bool, len(input))}
	for _, m := range input {
		b.pending[wording.Resource(m.Kind, m.Name)] = true
	}
	return b
}

// plan returns the changes that an exchange needs, after the node has checked them as far as it can. exists is false
// for an exchange that only a dry run has created.
func (b *binder) plan(ctx context.Context, exchange string, exists bool, wanted *wantedBindings) (
	c bindingChanges, err error,
) {
	var now []status.BindingStatus
	if exists {
		if now, err = b.api.Bindings(ctx, exchange, adminclient.ListOptions{Current: true}); err != nil {
			return c, err
		}
	}
	c = compareBindings(now, wanted.list)
	if b.keeps || wanted.keepOthers {
		c.remove = nil
	}
	if err := b.omitOwnName(ctx, c.add); err != nil {
		return c, err
	}
	checked := slices.DeleteFunc(slices.Clone(c.add), func(one control.Binding) bool {
		return b.pending[wording.Resource(TargetOf(one))]
	})
	if !exists {
		return c, b.checkTargets(ctx, checked)
	}
	if _, err := b.api.Bind(ctx, exchange, checked, adminclient.BindOptions{DryRun: true}); err != nil {
		return c, err
	}
	unbound, err := b.api.Unbind(ctx, exchange, c.remove, true)
	if len(c.add) == 0 { // otherwise the exchange does not lose its last binding
		c.losses = unbound.Warnings
	}
	return c, err
}

// omitOwnName leaves it to the node to record the caller as a creator. Only an admin may state creators.
func (b *binder) omitOwnName(ctx context.Context, list []control.Binding) error {
	if !slices.ContainsFunc(list, func(one control.Binding) bool { return len(one.CreatedBy) > 0 }) {
		return nil
	}
	me, err := b.api.Whoami(ctx)
	if err != nil || me.Role == control.AdminRole {
		return err
	}
	for i := range list {
		if slices.Equal(list[i].CreatedBy, []string{me.Name}) {
			list[i].CreatedBy = nil
		}
	}
	return nil
}

func (b *binder) checkTargets(ctx context.Context, list []control.Binding) error {
	found := make(map[string]bool)
	for _, one := range list {
		kind, name := TargetOf(one)
		if target := wording.Resource(kind, name); !found[target] {
			if _, err := b.api.Get(ctx, kind, name); err != nil {
				return err
			}
			found[target] = true
		}
	}
	return nil
}

// rebinding is an exchange whose bindings are being changed.
type rebinding struct {
	item     *adminclient.Resource
	waits    bool // its spec is not applied yet
	dry      bool
	changes  bindingChanges
	added    int
	warnings []string // about the added bindings
}

// removals returns sentences about what the exchange loses.
func (r *rebinding) removals() []string {
	return append(unlisted(r.item.Metadata.Name, r.changes.remove), r.changes.losses...)
}

// add plans the changes of an exchange, and makes its new bindings.
func (b *binder) add(ctx context.Context, r *rebinding, wanted *wantedBindings, dry bool) (err error) {
	name := r.item.Metadata.Name
	r.dry = dry
	if r.changes, err = b.plan(ctx, name, !dry || !r.item.Created, wanted); err != nil {
		return r.failed(err, 0)
	}
	for _, one := range r.changes.add {
		r.warnings = lists.AppendNew(r.warnings, BindingWarnings(typeOf(r.item), one)...)
	}
	if dry || r.changes.none() {
		return nil
	}
	consented := adminclient.HasConsent(ctx, status.Harm{Kind: status.HarmRoute})
	if len(r.changes.remove) > 0 && !consented { // they were made after the review
		return r.failed(&wire.Error{Code: wire.NeedsConsent, Detail: strings.Join(r.removals(), "; ")}, 0)
	}
	added, err := b.api.Bind(ctx, name, r.changes.add, adminclient.BindOptions{})
	r.added = added.Count
	if err != nil {
		return r.failed(err, 0)
	}
	return nil
}

// remove ends the bindings that a manifest does not list, and returns the exchange as it is then. If a new route may be
// incomplete, it fails instead.
func (b *binder) remove(ctx context.Context, r *rebinding, incomplete bool) reply {
	it := r.item
	it.Warnings = append(lists.AppendNew(it.Warnings, r.warnings...), r.removals()...)
	if r.dry || r.changes.none() {
		it.Changed = it.Changed || !r.changes.none()
		return reply{item: it}
	}
	if incomplete && len(r.changes.remove) > 0 {
		return reply{err: r.failed(&wire.Error{
			Code: wire.InvalidResource, Detail: "no binding was removed, because another manifest has failed",
		}, 0)}
	}
	removed, err := b.api.Unbind(ctx, it.Metadata.Name, r.changes.remove, false)
	if err != nil {
		if removed.Count > 0 {
			err = fmt.Errorf("%w\n%s", err, strings.Join(r.removals(), "\n"))
		}
		return reply{err: r.failed(err, removed.Count)}
	}
	now := b.current(ctx, it)
	now.Created, now.Changed, now.Warnings = it.Created, true, it.Warnings
	return reply{item: now}
}

// current returns an exchange with the version that its bindings have given it.
func (b *binder) current(ctx context.Context, it *adminclient.Resource) *adminclient.Resource {
	now, err := b.api.Get(ctx, control.KindExchange, it.Metadata.Name)
	if err != nil {
		return it // the changes are committed, and only the version is stale
	}
	return now
}

// failed adds to an error what has been changed nevertheless.
func (r *rebinding) failed(err error, removed int) error {
	switch changed := r.added + removed; {
	case changed > 0:
		return fmt.Errorf("%w\nbefore that, %s changed; apply the file again to change the others", err,
			wording.Amount(uint64(changed), "binding"))
	case r.item.Created && !r.dry:
		return fmt.Errorf("%w\nthe exchange itself was created; apply the file again to add its bindings", err)
	}
	return err
}

// lines returns the changes as the lines of a diff.
func (c bindingChanges) lines() []string {
	if c.none() {
		return nil
	}
	lines := []string{"    bindings:"}
	write := func(sign string, list []control.Binding) {
		for _, b := range list {
			kind, _ := TargetOf(b)
			lines = append(lines, fmt.Sprintf("%s     - {%s: %q, key: %q%s}", sign, adminclient.Word(kind),
				cmp.Or(b.Queue, b.Exchange), b.Key, flowHeaders(b)))
		}
	}
	write("-", c.remove)
	write("+", c.add)
	return lines
}

// flowHeaders returns the match and the headers of a binding as further entries of a YAML flow mapping.
func flowHeaders(b control.Binding) (text string) {
	if b.Match != "" {
		text = ", match: " + b.Match
	}
	if len(b.Headers) > 0 {
		encoded, _ := json.Marshal(b.Headers) // strings can always be encoded
		text += ", headers: " + string(wording.PrintableJSON(encoded))
	}
	if len(b.Types) > 0 {
		encoded, _ := json.Marshal(b.Types) // strings can always be encoded
		text += ", types: " + string(wording.PrintableJSON(encoded))
	}
	return text
}

// DescribeHeaders returns the match and the headers of a binding for a line of output, or "" if it has none.
func DescribeHeaders(b control.Binding) string {
	if b.Match == "" && len(b.Headers) == 0 {
		return ""
	}
	words := []string{cmp.Or(b.Match, routing.MatchAll) + " of"}
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		words = append(words, wording.Word(name+"="+b.Headers[name]))
		if typ := b.Types[name]; typ != "" {
			words = append(words, "as", wording.Word(typ))
		}
	}
	return strings.Join(words, " ")
}
