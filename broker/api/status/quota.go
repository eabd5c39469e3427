package status

import (
	"fmt"

	"weida/broker/control"
)

// Quota is a Quota as the API returns it.
type Quota struct {
	control.Quota
	Changed *bool `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool `json:"dryRun,omitempty"`  // set in the response to a dry run
	// Warnings, in the response to a change, name the limits that are exceeded already.
	Warnings []string `json:"warnings,omitempty"`
}

// ReasonQuota is the reason of the notice about a quota that is nearly used up. The cluster works as it is told to, so
// the notice does not make it unhealthy.
const ReasonQuota = "Quota"

// quotaNoticePercent is the use from which a quota has a notice.
const quotaNoticePercent = 80

// QuotaLine is the use of one thing that a quota can limit.
type QuotaLine struct {
	What        string // queues, exchanges, bindings or bytes
	Used, Limit uint64 // Limit is 0 if there is none
}

// QuotaLines returns one line for each thing that a quota can limit. Their use is 0 if the quota's status has none.
func QuotaLines(q *control.Quota) []QuotaLine {
	limit := q.Spec.Limits()
	var used control.QuotaAmounts
	if q.Status.Used != nil {
		used = *q.Status.Used
	}
	return []QuotaLine{
		{"queues", used.Queues, limit.Queues},
		{"exchanges", used.Exchanges, limit.Exchanges},
		{"bindings", used.Bindings, limit.Bindings},
		{"bytes", used.Bytes, limit.Bytes},
	}
}

// Percent returns the share of the limit that is used, rounded down. It is 0 without a limit.
func (l QuotaLine) Percent() uint64 {
	if l.Limit == 0 {
		return 0
	}
	return 100 * l.Used / l.Limit
}

// NearlyUsedUp reports whether the line deserves a notice.
func (l QuotaLine) NearlyUsedUp() bool { return l.Percent() >= quotaNoticePercent }

func countedQuotas(s *control.State) []control.Quota {
	quotas := s.Quotas()
	for i := range quotas {
		quotas[i].Status.Used = new(s.QuotaCounts(quotas[i].Spec))
	}
	return quotas
}

// quotaNotices lists each limit of a quota that is nearly used up.
func (c *Cluster) quotaNotices() (list []Notice) {
	for i := range c.Registry.Quotas {
		q := &c.Registry.Quotas[i]
		for _, l := range QuotaLines(q) {
			if !l.NearlyUsedUp() {
				continue
			}
			state, effect := "nearly full", "new ones are refused"
			if l.Used >= l.Limit {
				state = "full"
			}
			if l.What == "bytes" {
				effect = "publishes are refused or held"
			}
			list = append(list, Notice{
				Object: "quota/" + q.Metadata.Name, State: state, Reason: ReasonQuota, Message: fmt.Sprintf(
					"%d of its %d %s are in use (%d %%); at the limit, %s", l.Used, l.Limit, l.What, l.Percent(), effect),
			})
		}
	}
	return list
}
