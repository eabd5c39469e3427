package apply

import (
	"context"
	"fmt"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/text/input/document"
)

// Differ compares the manifests of one command's input with a cluster.
type Differ struct {
	CutHistory bool // as in adminclient.ChangeOptions
	// Warn gets the warnings about a change.
	Warn   func(text string)
	binder *binder
	pools  Pools
}

// NewDiffer returns a Differ that lets a binding lead to any resource of the input, and a queue join its pools.
func NewDiffer(a *adminclient.Client, input []*adminclient.Manifest) Differ {
	return Differ{Warn: func(string) {}, binder: newDryBinder(a, input), pools: PoolsOf(input)}
}

// Diff returns how a manifest would change its resource, as a unified diff of the spec. It returns "" for no change. Of
// an exchange's bindings, it has only those that change.
func (d Differ) Diff(ctx context.Context, m *adminclient.Manifest) (string, error) {
	a := d.binder.api
	m, bindings := splitBindings(m)
	now, err := a.Get(ctx, m.Kind, m.Name)
	if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) {
		return "", err
	}
	would, err := d.pools.put(ctx, a, m, control.Apply, adminclient.ChangeOptions{DryRun: true, CutHistory: d.CutHistory})
	var changes bindingChanges
	if err == nil && bindings != nil {
		changes, err = d.binder.plan(ctx, m.Name, now != nil, bindings)
	}
	if err != nil || !would.Changed && changes.none() {
		return "", err
	}
	warnings := PatternWarnings(would)
	if now != nil || m.Kind == control.KindClient || m.Kind == control.KindIssuer {
		warnings = SpecWarnings([]*adminclient.Resource{would})
	}
	for _, text := range warnings {
		d.Warn(text)
	}
	for _, text := range changes.losses {
		d.Warn(text)
	}
	var was []string
	head := "there is none"
	if now != nil {
		head = fmt.Sprintf("version %d, generation %d", now.Metadata.ResourceVersion, now.Metadata.Generation)
		if was, err = specLines(now); err != nil {
			return "", err
		}
	}
	will, err := specLines(would)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("--- %s, %s\n+++ %[1]s, as it would be\n%[3]s\n", wording.Resource(m.Kind, m.Name), head,
		strings.Join(append(lineDiff(was, will), changes.lines()...), "\n")), nil
}

// specLines is a resource's spec as lines of YAML.
func specLines(it *adminclient.Resource) ([]string, error) {
	b, err := document.FromJSON(fmt.Appendf(nil, `{"spec":%s}`, it.Spec))
	if it.Status.SetBy != "" { // an apply can change that alone
		b = fmt.Appendf(b, "# set by client %s\n", wording.Printable(it.Status.SetBy))
	}
	return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n"), err
}

// lineDiff returns a minimal line diff of a and b, including the common lines.
func lineDiff(a, b []string) (lines []string) {
	// common[i][j] is how many lines a[i:] and b[j:] can have in common.
	common := make([][]int, len(a)+1)
	for i := range common {
		common[i] = make([]int, len(b)+1)
	}
	for i := len(a) - 1; i >= 0; i-- {
		for j := len(b) - 1; j >= 0; j-- {
			if a[i] == b[j] {
				common[i][j] = common[i+1][j+1] + 1
			} else {
				common[i][j] = max(common[i+1][j], common[i][j+1])
			}
		}
	}
	i, j := 0, 0
	for i < len(a) || j < len(b) {
		switch {
		case i < len(a) && j < len(b) && a[i] == b[j]:
			lines = append(lines, "  "+a[i])
			i, j = i+1, j+1
		case i < len(a) && (j == len(b) || common[i+1][j] >= common[i][j+1]):
			lines = append(lines, "- "+a[i])
			i++
		default:
			lines = append(lines, "+ "+b[j])
			j++
		}
	}
	return lines
}
