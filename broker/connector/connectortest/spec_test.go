//go:build full

package connectortest_test

import (
	"errors"
	"strings"
	"testing"

	"weida/broker/connector"
	"weida/fuzz/testbed/virtual"

	"weida/broker/control"
)

// Evidence and loss are words of closed lists, and a spec that promises more than its connector can is
// refused with what it leaves out.
func TestSpecs(t *testing.T) {
	for _, c := range []struct {
		spec       control.ConnectorSpec
		evidence   string
		loss       string
		field, why string // empty: it is taken
	}{
		{sourceSpec(), "stored:flushed", "none", "", ""},
		{sourceSpec(), "replicated:3:flushed", "none", "", ""},
		{sourceSpec(), "replicated:3:flushed", "power-cut", "", ""},
		{sourceSpec(), "stored:written", "power-cut", "", ""},
		{sourceSpec(), "stored:written", "none", "spec.loss", `leaves out "power-cut"`},
		{sourceSpec(), "replicated:3", "none", "spec.loss", `leaves out "power-cut"`},
		{sourceSpec(), "accepted", "power-cut", "spec.evidence", "does not say that a line is stored"},
		{sourceSpec(), "stored", "none", "spec.evidence", "names no level"},
		{sourceSpec(), "flushed", "none", "spec.evidence", "is not an evidence level"},
		{sourceSpec(), "stored:flushed", "nothing", "spec.loss", `"nothing" is not known here: use none, or power-cut`},
		{sourceSpec(), "stored:flushed", "none,power-cut", "spec.loss", `"none" is not known here`},
		{sourceSpec(), "stored:flushed", "", "spec.loss", `"" is not known here`},
		{with(sourceSpec(), "follow", "no"), "stored:flushed", "none", "spec.policy.follow", "use true or false"},
		{with(sourceSpec(), "startAt", "0"), "stored:flushed", "none", "spec.policy.startAt", "use begin or end"},
		{with(sourceSpec(), "framing", "length"), "stored:flushed", "none", "spec.policy", "use follow and startAt"},

		{sinkSpec(), "flushed", "duplicates", "", ""},
		{sinkSpec(), "flushed", "unframed,duplicates", "", ""},
		{sinkSpec(), "flushed", "none", "spec.loss", `leaves out "duplicates"`},
		{sinkSpec(), "flushed", "unframed", "spec.loss", `leaves out "duplicates"`},
		{sinkSpec(), "written", "duplicates", "spec.evidence", "state flushed"},
		{sinkSpec(), "stored:flushed", "duplicates", "spec.evidence", "state flushed"},
		{with(sinkSpec(), "framing", "length"), "flushed", "duplicates", "", ""},
		{with(sinkSpec(), "framing", "length"), "flushed", "duplicates,unframed", "spec.loss", "use none, or duplicates"},
		{with(sinkSpec(), "framing", "csv"), "flushed", "duplicates", "spec.policy.framing", "use newline or length"},
		{with(sinkSpec(), "follow", "true"), "flushed", "duplicates", "spec.policy", "use framing"},

		{control.ConnectorSpec{Protocol: "kafka", Direction: "sink"}, "x", "y", "spec.protocol", `"kafka" is not known`},
		{control.ConnectorSpec{Protocol: "file", Direction: "both"}, "x", "y", "spec.direction", "use source or sink"},
	} {
		c.spec.Evidence, c.spec.Loss = c.evidence, c.loss
		err := connector.Check(c.spec)
		var refused *connector.SpecError
		switch {
		case c.field == "" && err != nil:
			t.Errorf("%+v: %v", c.spec, err)
		case c.field == "":
		case !errors.As(err, &refused) || refused.Field != c.field || !strings.Contains(err.Error(), c.why):
			t.Errorf("%+v: %v, want %s: %s", c.spec, err, c.field, c.why)
		}
	}
}

// A spec that cannot be made true ends Run, and the status says why.
func TestRefusedSpec(t *testing.T) {
	spec := sourceSpec()
	spec.Loss = "some"
	c := connector.New(connector.Options{UID: 7, Spec: spec, Dir: t.TempDir()})
	var refused *connector.SpecError
	if err := c.Run(t.Context()); !errors.As(err, &refused) {
		t.Errorf("%v", err)
	}
	if s := c.Status(); s.Phase != control.Pending || s.Reason != "SpecRefused" || s.Message != refused.Error() {
		t.Errorf("%+v", s)
	}
}

// A state file that makes no sense is not taken for none: that could cut a file, or publish it again.
func TestDamagedState(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f", "one\n")
		for _, s := range []string{
			"", "{", `{"version":2,"end":0,"anchor":""}`, `{"version":1,"end":-1,"anchor":""}`,
			`{"version":1,"base":2,"lines":1,"end":1,"anchor":""}`, `{"version":1,"end":0,"anchor":"","more":1}`,
		} {
			r.write(stateName, s)
			u := r.run(r.options(sourceSpec()))
			u.untilWhy(control.Degraded, "StateDamaged")
			u.stop()
		}
		r.holds(1)
	})
}
