package declare

import (
	"fmt"
	"strings"

	"weida/broker/control"
	"weida/internal/admin/definitions"
)

// overruledNamesMax limits the resources that the report names.
const overruledNamesMax = 10

func joinSome(names []string) string {
	if len(names) > overruledNamesMax {
		names = append(names[:overruledNamesMax], fmt.Sprintf("%d more", len(names)-overruledNamesMax))
	}
	return strings.Join(names, ", ")
}

// overruledPolicies returns a text on the resources whose own values hold against their policies although they
// may be those of an import, or "". One that is newer than the last write of a policy does not count.
func (d *Declarer) overruledPolicies() string {
	var found []string
	d.Read(func(state *control.State) {
		var newest uint64
		for _, stored := range state.Definitions() {
			if definitions.IsPolicy(&stored.Spec) {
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
		"imported those from a policy, delete the stored policies, import again, and POST the definitions. " +
		"If they are meant, PUT each with its arguments"
}
