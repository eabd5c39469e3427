package apply

import (
	"context"
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/passwords"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/harm"
	"weida/internal/admin/status"
	"weida/internal/admin/wording"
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
	for len(all) > 0 {
		some := make([]*Finding, min(len(all), adminclient.ParallelMax))
		for i := range some {
			some[i] = &Finding{Manifest: all[i]}
		}
		all = all[len(some):]
		replies := sendBatch(some, func(f *Finding) (_ *adminclient.Resource, err error) {
			f.Harms, err = b.harmsOf(ctx, f.Manifest, o)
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

func (b *binder) harmsOf(ctx context.Context, whole *adminclient.Manifest, o adminclient.ChangeOptions) (
	harms []status.Harm, err error,
) {
	m, wanted := splitBindings(whole)
	if m.Password != nil {
		if m, err = passwords.Hashed(ctx, b.api, m); err != nil {
			return nil, err
		}
	}
	harms, err = b.api.ReviewApply(ctx, m, o)
	if err != nil || wanted == nil || wanted.keepOthers || b.keeps {
		return harms, err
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
