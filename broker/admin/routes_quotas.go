package admin

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

var paramIgnoreQuotas = httpapi.Param{
	Name: "ignoreQuotas", Doc: "1 creates the resource also beyond its quotas, as a restore does; needs the role admin",
}

// ignoresQuotas reports whether a request asks to pass the quotas, and refuses it unless it is an admin's.
func ignoresQuotas(c *httpapi.Call) (bool, error) {
	ignore, err := c.Flag(paramIgnoreQuotas.Name)
	if ignore {
		err = c.Authorize(httpapi.ClusterAdmin, "")
	}
	return ignore, err
}

// visibleQuotas returns the quotas that who may see.
func visibleQuotas(who access.Principal, all []control.Quota) []control.Quota {
	return lists.Filter(all, func(q control.Quota) bool { return maySeeQuota(who, q.Spec) })
}

// maySeeQuota reports whether who has a permission on some name that a quota covers.
func maySeeQuota(who access.Principal, spec control.QuotaSpec) bool {
	queues, exchanges := who.Permissions, who.Exchanges
	patterns := slices.Concat(queues.Publish, queues.Consume, queues.Admin, exchanges.Publish, exchanges.Consume,
		exchanges.Admin)
	return who.SeesStatus() || slices.ContainsFunc(patterns, func(pattern string) bool {
		return coversShortest(pattern, spec.Match) || coversShortest(spec.Match, pattern)
	})
}

// coversShortest reports whether a pattern covers the shortest name that another pattern covers. Two patterns share a
// name if that holds in one direction.
func coversShortest(pattern, other string) bool {
	other = strings.TrimSuffix(other, routing.DefaultHostPattern)
	return control.Covers([]string{pattern}, strings.TrimSuffix(other, "*"))
}

// quotaWarnings names the limits of a quota that are below its use. It precedes the mutation.
func (s *resourceRoutes) quotaWarnings(c *httpapi.Call, m *control.Mutation) (warnings []string) {
	if m.Quota == nil || s.mayChange(c, *m) != nil {
		return nil
	}
	var used control.QuotaAmounts
	s.node.ReadState(func(state *control.State) { used = state.QuotaCounts(*m.Quota) })
	for _, q := range s.node.RegistryOfName("").Quotas {
		if q.Spec.Match == m.Quota.Match && q.Status.Used != nil {
			used.Bytes = q.Status.Used.Bytes
		}
	}
	if strings.HasPrefix(m.Quota.Match, "/") && used.Queues+used.Exchanges == 0 {
		warnings = append(warnings, "spec.match covers nothing so far; the virtual host /shop is shop/*, and the default "+
			"one is *@/")
	}
	for _, l := range status.QuotaLines(&control.Quota{Spec: *m.Quota, Status: control.QuotaStatus{Used: &used}}) {
		if l.Limit != 0 && l.Used > l.Limit {
			warnings = append(warnings, fmt.Sprintf("%d %s are in use, and the limit is %d; nothing is deleted, and no "+
				"more are admitted", l.Used, l.What, l.Limit))
		}
	}
	return warnings
}

func emitQuotas(e emit, quotas []control.Quota) {
	for i := range quotas {
		for _, l := range status.QuotaLines(&quotas[i]) {
			e.count("weida_quota_used", l.Used, quotas[i].Metadata.Name, l.What)
			if l.Limit != 0 {
				e.count("weida_quota_limit", l.Limit, quotas[i].Metadata.Name, l.What)
			}
		}
	}
}
