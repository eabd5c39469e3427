package apply

import (
	"context"
	"fmt"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/passwords"
	"weida/internal/lists"
)

// Finding is what one manifest would destroy or weaken.
type Finding struct {
	Manifest *adminclient.Manifest
	Harms    []status.Harm
}

// Lines returns a line for each harm.
func (f Finding) Lines() (lines []string) {
	for _, h := range f.Harms {
		lines = append(lines, wording.Resource(f.Manifest.Kind, f.Manifest.Name)+": "+wording.Printable(h.Text))
	}
	return lines
}

// Review asks the node what Send would destroy or weaken, so that a command can stop before its first change. It leaves
// out the manifests that the node refuses, because Send reports those. If the node does not answer, Review returns the
// error with what it has found so far.
func Review(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest, o adminclient.ChangeOptions,
) ([]Finding, error) {
	return review(ctx, &binder{api: a}, all, o)
}

// ReviewKeepingBindings is Review for KeepingBindings.
func ReviewKeepingBindings(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest) ([]Finding, error) {
	return review(ctx, &binder{api: a, keeps: true}, all, adminclient.ChangeOptions{})
}

func review(ctx context.Context, b *binder, all []*adminclient.Manifest, o adminclient.ChangeOptions) (
	found []Finding, _ error,
) {
	o.DryRun = false
	ctx = adminclient.WithInput(ctx, all)
	all = WithoutRepeats(all, b.keeps)
	together, err := b.reviewTogether(ctx, all, o)
	if IsUnanswered(err) {
		return nil, err
	}
	for len(all) > 0 {
		some := make([]*Finding, min(len(all), adminclient.ParallelMax))
		for i := range some {
			some[i] = &Finding{Manifest: all[i]}
		}
		all = all[len(some):]
		replies := sendBatch(some, func(f *Finding) (_ *adminclient.Resource, err error) {
			harms, isJudged := together[f.Manifest]
			if !isJudged {
				harms, err = b.harmsOfSpec(ctx, f.Manifest, o)
			}
			if err != nil {
				return nil, err
			}
			ofBindings, err := b.harmsOfBindings(ctx, f.Manifest)
			f.Harms = slices.Concat(harms, ofBindings)
			return nil, err
		})
		for i, x := range replies {
			if IsUnanswered(x.err) {
				return found, fmt.Errorf("%s: %w", wording.Resource(some[i].Manifest.Kind, some[i].Manifest.Name), x.err)
			}
			if len(some[i].Harms) > 0 {
				found = append(found, *some[i])
			}
		}
	}
	return found, nil
}

// IsUnanswered reports whether a review has failed for a reason other than a flaw of its change.
func IsUnanswered(err error) bool {
	return err != nil && (exit.Status(err) != exit.Refused || adminclient.HasCode(err, wire.NotCommitted))
}

// reviewTogether judges each spec after those that are sent before it, if that can matter. A node refuses
// that for a caller without the role admin.
func (b *binder) reviewTogether(ctx context.Context, all []*adminclient.Manifest, o adminclient.ChangeOptions) (
	map[*adminclient.Manifest][]status.Harm, error,
) {
	harms := make(map[*adminclient.Manifest][]status.Harm)
	if o.Expected != nil || !interact(all) {
		return harms, nil
	}
	all = slices.Concat(inOrder(ctx, b.api, all))
	specs := make([]*adminclient.Manifest, len(all))
	for i, m := range all {
		var err error
		if specs[i], err = b.specOf(ctx, m); err != nil {
			return nil, err
		}
	}
	reviews, err := b.api.ReviewAll(ctx, specs, o)
	for i, r := range reviews {
		harms[all[i]] = r.Harms
	}
	return harms, err
}

// interact reports whether one manifest can change the harms of another. A policy gives values to queues and exchanges.
// Clients share bindings, and can pass a secret on. A resource may be repeated.
func interact(all []*adminclient.Manifest) bool {
	count := func(kind control.Kind) int {
		return lists.Count(all, func(m *adminclient.Manifest) bool { return m.Kind == kind })
	}
	return len(all) > 1 && (count(control.KindDefinition) > 0 || count(control.KindClient) > 1 ||
		len(RepeatWarnings(all)) > 0)
}

// specOf returns a manifest as the node takes it.
func (b *binder) specOf(ctx context.Context, whole *adminclient.Manifest) (*adminclient.Manifest, error) {
	m, _ := splitBindings(whole)
	if m.Password != nil {
		return passwords.Hashed(ctx, b.api, m)
	}
	return m, nil
}

func (b *binder) harmsOfSpec(ctx context.Context, whole *adminclient.Manifest, o adminclient.ChangeOptions) (
	[]status.Harm, error,
) {
	m, err := b.specOf(ctx, whole)
	if err != nil {
		return nil, err
	}
	return b.api.ReviewApply(ctx, m, o)
}

func (b *binder) harmsOfBindings(ctx context.Context, m *adminclient.Manifest) (harms []status.Harm, _ error) {
	_, wanted := splitBindings(m)
	if wanted == nil || wanted.keepOthers || b.keeps {
		return nil, nil
	}
	now, err := b.api.Bindings(ctx, m.Name, adminclient.ListOptions{Current: true})
	for _, text := range unlisted(m.Name, compareBindings(now, wanted.list).remove) {
		harms = append(harms, status.Harm{Kind: status.HarmRoute, Text: text})
	}
	return harms, err
}

// unlisted returns sentences about the bindings that an exchange loses, because its manifest does not list them.
func unlisted(exchange string, removed []control.Binding) []string {
	if len(removed) == 0 {
		return nil
	}
	list := []string{fmt.Sprintf("the manifest does not list %s; spec.keepOtherBindings would keep such ones",
		wording.Amount(uint64(len(removed)), "binding"))}
	for _, one := range removed {
		list = append(list, "this removes the binding "+harm.DescribeBinding(exchange, one))
	}
	return slices.Clip(list)
}
