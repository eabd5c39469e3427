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

// withheldPolicies returns a text on the resources that match a policy and do not take it, because their names may be
// those of another virtual host, or "".
func (d *Declarer) withheldPolicies() string {
	var found []string
	d.Read(func(state *control.State) {
		withheld := func(r Resource) definitions.Policies {
			if list := d.policies.in(state, r.Prefix); len(list) > 0 && mayBeOfOtherHost(state, r.Prefix, r.Name) {
				return list
			}
			return nil
		}
		for _, q := range state.Queues() {
			r := queueResource(&q)
			if list := withheld(r); list != nil && !IsDeleting(&q) {
				if spec, _ := list.Queue(&q, r.Prefix); spec.Policies != "" { // an invalid spec still names its policies
					found = append(found, fmt.Sprintf("queue %q", r.Name))
				}
			}
		}
		for _, e := range state.Exchanges() {
			r := exchangeResource(&e)
			if list := withheld(r); list != nil {
				spec := list.Exchange(r.Name, e.Spec, r.Prefix)
				if declared, _ := definitions.DeclaredExchange(&spec, r.Prefix); declared.Policy != "" {
					found = append(found, fmt.Sprintf("exchange %q", r.Name))
				}
			}
		}
	})
	if len(found) == 0 {
		return ""
	}
	return "the policies of their virtual host do not apply to " + joinSome(found) + ", because those names lie in " +
		"another one. Use names without that prefix, or give them the values by a manifest"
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
