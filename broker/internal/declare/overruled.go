package declare

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weida/broker/control"
	"weida/internal/admin/definitions"
	"weida/internal/protocol/routing"
	"weida/internal/rabbitspec"
)

// overruledNamesMax limits the resources that the report names.
const overruledNamesMax = 10

// overruledPolicies returns a text on the values that hide those of the stored policies, or "".
func (d *Declarer) overruledPolicies() string {
	texts := []string{d.resourcesWithOwnValues(), d.defaultsOfPolicies()}
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), ". ")
}

// defaultsOfPolicies returns a text on the QueueDefaults that an import may have made of a stored policy, or "".
func (d *Declarer) defaultsOfPolicies() string {
	var found []string
	d.Read(func(state *control.State) {
		policies := make(map[string]bool)
		for _, stored := range state.Definitions() {
			prefix, err := rabbitspec.PrefixOf(stored.Spec.VirtualHost)
			if err == nil && stored.Spec.Type != routing.HostDefinition {
				policies[prefix+stored.Spec.Name] = true
			}
		}
		isStored := func(name string) bool { return policies[name] }
		for _, defaults := range state.QueueDefaults() {
			name := defaults.Metadata.Name
			hasValues := defaults.Spec != definitions.WithoutImportedValues(defaults.Spec)
			if hasValues && slices.ContainsFunc(definitions.PolicyNamesOf(name), isStored) {
				found = append(found, strconv.Quote(name))
			}
		}
	})
	if len(found) == 0 {
		return ""
	}
	return "the QueueDefaults " + joinSome(found) + " have the name of a policy, and fill what that leaves open. If an " +
		"import has made them, delete them and run `weida apply-defaults`"
}

func joinSome(names []string) string {
	if len(names) > overruledNamesMax {
		names = append(names[:overruledNamesMax], fmt.Sprintf("%d more", len(names)-overruledNamesMax))
	}
	return strings.Join(names, ", ")
}

// resourcesWithOwnValues returns a text on the resources whose own values hold against their policies although they
// may be those of an import, or "". One that is newer than the last write of a policy does not count.
func (d *Declarer) resourcesWithOwnValues() string {
	var found []string
	d.Read(func(state *control.State) {
		var newest uint64
		for _, stored := range state.Definitions() {
			if stored.Spec.Type != routing.HostDefinition {
				newest = max(newest, stored.Metadata.ResourceVersion)
			}
		}
		if newest == 0 {
			return
		}
		add := func(r Resource, uid uint64, keys []string) {
			if len(keys) > 0 && uid < newest {
				kind := strings.ToLower(string(r.Kind))
				found = append(found, fmt.Sprintf("%s %q (%s)", kind, r.Name, strings.Join(keys, ", ")))
			}
		}
		for _, q := range state.Queues() {
			if r := queueResource(&q); !IsDeleting(&q) {
				add(r, q.Metadata.UID, definitions.OverruledByQueue(&q.Spec, r.Prefix))
			}
		}
		for _, e := range state.Exchanges() {
			if r := exchangeResource(&e); e.Spec.AlternateExchange != "" {
				add(r, e.Metadata.UID, d.policies.of(state, r.Prefix, r.Name).OverruledByExchange(&e, r.Prefix))
			}
		}
	})
	if len(found) == 0 {
		return ""
	}
	return "values of their own hold against the policies of " + joinSome(found) + ". If release 0.6.0 has " +
		"imported those from a policy, import again. If they are meant, PUT each with its arguments"
}
