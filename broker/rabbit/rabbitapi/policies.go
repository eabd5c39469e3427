package rabbitapi

import (
	"cmp"
	"slices"

	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitapi/topology"
	"weida/broker/rabbit/rabbitspec"
)

type policy struct {
	Host string `json:"vhost,omitzero"`
	Name string `json:"name"`
	control.PolicyValue

	prefix string // of the host
}

// policyRoutes returns the routes of policies or of operator policies.
func policyRoutes(path string, operator bool) []route {
	list := func(r *request) error { return r.policies(operator) }
	return []route{
		{"GET", path, list},
		{"GET", path + "/{host}", list},
		{"GET", path + "/{host}/{name}", list},
		{"PUT", path + "/{host}/{name}", func(r *request) error { return r.putPolicy(operator) }},
		{"DELETE", path + "/{host}/{name}", func(r *request) error {
			if err := r.mayChangePolicy(operator); err != nil {
				return err
			}
			r.allowLongChange()
			return r.remove(func(h *topology.Host) error { return h.DeletePolicy(r.name, operator) })
		}},
	}
}

// storedPolicies returns those of the request's virtual host, or of all.
func (r *request) storedPolicies(operator bool) (list []policy) {
	for _, d := range r.o.Node.RegistryOfName("").Definitions {
		prefix, _ := rabbitspec.PrefixOf(d.Spec.VirtualHost) // an invalid host has no policy that counts
		if d.Spec.Type != control.PolicyType(operator) || (r.host != "" && prefix != r.prefix) {
			continue
		}
		p := policy{Host: d.Spec.VirtualHost, Name: d.Spec.Name, prefix: prefix}
		if stored, err := control.ParsePolicy(&d.Spec); err == nil {
			p.PolicyValue = stored.Value
			p.Imported = false
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(a, b policy) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// policies serves a list, or the policy in the path.
func (r *request) policies(operator bool) error {
	stale := r.catchUp()
	list := r.storedPolicies(operator)
	own := r.localHosts().PolicyHosts(r.who.Name)
	if len(own) == 0 || (r.host != "" && !slices.Contains(own, r.prefix)) {
		if err := r.call.Authorize(httpapi.ClusterViewer, ""); err != nil {
			return err
		}
	}
	list = slices.DeleteFunc(list, func(p policy) bool { return !r.who.SeesStatus() && !slices.Contains(own, p.prefix) })
	if r.name == "" {
		return writeItems(r, list, func(p policy) string { return p.Name })
	}
	if i := slices.IndexFunc(list, func(p policy) bool { return p.Name == r.name }); i >= 0 {
		return write(r, &list[i])
	}
	return cmp.Or(stale, notFound("policy", r.name))
}

// mayChangePolicy admits an admin. For a policy that is no operator policy, it also admits a policymaker of the host.
func (r *request) mayChangePolicy(operator bool) error {
	if !operator && !r.who.IsAdmin() && r.catchUp() == nil &&
		slices.Contains(r.localHosts().PolicyHosts(r.who.Name), r.prefix) {
		return nil
	}
	return r.call.Authorize(httpapi.ClusterAdmin, "")
}

func (r *request) putPolicy(operator bool) error {
	if err := r.mayChangePolicy(operator); err != nil {
		return err
	}
	r.allowLongChange()
	read := func(body []byte) (*definitions.Policy, error) { return definitions.ReadPolicy(r.name, operator, body) }
	return put(r, read, func(h *topology.Host, p *definitions.Policy) (bool, error) {
		return h.PutPolicy(p, false)
	})
}
