package admin

import (
	"cmp"
	"fmt"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
)

// checkRestoredStart refuses a change that ends the wait of a restored source, and does not say where it starts.
func (s *resourceRoutes) checkRestoredStart(m *control.Mutation) error {
	if m.Connector == nil || m.Connector.Direction != "source" || mustBeNew(m) {
		return nil
	}
	if p := m.Connector.Policy; cmp.Or(p["restored"], p["startAt"], p["group"], p["consumer"]) != "" {
		return nil
	}
	var before control.Connector
	s.node.ReadState(func(state *control.State) { before, _ = state.Connector(m.Name) })
	if before.Spec.Policy["restored"] == "" {
		return nil
	}
	advice := "set where it starts, or name a group or a consumer that has its position"
	if start := before.Spec.Policy["startAt"]; start != "" {
		advice = fmt.Sprintf("set %q to keep the start that it has now", status.Clip(start))
	}
	return httpapi.WrongField("spec.policy.startAt", "the source was restored from a backup, and would repeat or skip "+
		`messages; %s; "begin" reads everything again`, advice)
}
