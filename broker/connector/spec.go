package connector

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
)

// Protocol is the protocol that needs no driver.
const Protocol = "file"

// The losses of a file connector. A spec lists those that it accepts, separated by commas, or says none. A spec is
// refused if it omits a loss that the connector cannot rule out.
const (
	LossNone = "none"
	// LossDuplicates means that a crash between flush and settle writes a message twice. Every sink has it.
	LossDuplicates = "duplicates"
	// LossPowerCut means that a power cut can lose confirmed lines. A source has it unless its evidence is flushed.
	LossPowerCut = "power-cut"
	// LossUnframed means that a sink rejects a message that contains a newline. Without it, the sink stops there.
	LossUnframed = "unframed"
)

// SpecError says that a spec is invalid. Nothing was read, written or published.
type SpecError struct{ Field, Why string }

func (e *SpecError) Error() string {
	return "connector: " + e.Field + " " + e.Why + "; nothing was moved; correct the spec and apply it again"
}

// framing is how a sink tells messages apart.
type framing uint8

const (
	framedByNewline framing = iota
	framedByLength
)

// plan is a parsed spec.
type plan struct {
	source bool
	queue  string
	route  route
	path   string    // as in the spec
	want   wire.Want // of a source
	follow bool      // of a source
	atEnd  bool      // of a source
	skips  uint64    // of a source: the lines before its startAt
	// Of a sink.
	framing  framing
	unframed bool // rejects messages that contain a newline
}

// Check returns a *SpecError for an invalid spec. It does not look at the file.
func Check(s control.ConnectorSpec) error { return CheckWith(s, nil) }

// CheckWith is like Check, and also knows the protocols of drivers. It connects to nothing.
func CheckWith(s control.ConnectorSpec, drivers []driver.Driver) error {
	for _, d := range drivers {
		if d.Protocol() == s.Protocol {
			_, err := parseRemote(s, d)
			return err
		}
	}
	_, err := parse(s, drivers)
	return err
}

// protocols lists the known protocols for an error text.
func protocols(drivers []driver.Driver) string {
	list := strconv.Quote(Protocol)
	for _, d := range drivers {
		list += ", " + strconv.Quote(d.Protocol())
	}
	return list
}

func parse(s control.ConnectorSpec, drivers []driver.Driver) (plan, error) {
	p := plan{source: s.Direction == "source", queue: s.Queue, path: s.Address, follow: true}
	switch {
	case s.Protocol != Protocol:
		why := fmt.Sprintf("%.40q is not known: this build has %s", s.Protocol, protocols(drivers))
		return p, &SpecError{"spec.protocol", why}
	case s.Direction != "source" && s.Direction != "sink":
		return p, &SpecError{"spec.direction", fmt.Sprintf("%.40q is not known: use source or sink", s.Direction)}
	case s.Address == "":
		return p, &SpecError{"spec.address", "is empty: it is the path of the file"}
	}
	var err error
	if p.route, err = parseRoute(s); err != nil {
		return p, err
	}
	if err = cmp.Or(checkRestored(s), p.policy(s.Policy)); err == nil {
		err = p.guarantees(s.Evidence, s.Loss)
	}
	return p, err
}

// choice reads a policy key that has two values, and reports whether it is set to other. usual is the default.
func choice(policy map[string]string, key, usual, other string) (bool, error) {
	switch v, ok := policy[key]; {
	case !ok || v == usual:
		return false, nil
	case v == other:
		return true, nil
	default:
		return false, &SpecError{"spec.policy." + key, fmt.Sprintf("%.40q is not known: use %s or %s", v, usual, other)}
	}
}

// nodeKey is the policy key that names the connector's node. Only placement reads it.
const nodeKey = "node"

func (p *plan) policy(policy map[string]string) error {
	known := []string{"framing", nodeKey}
	if p.source {
		known = []string{"follow", "startAt", nodeKey}
	}
	for _, k := range slices.Sorted(maps.Keys(policy)) {
		if !slices.Contains(known, k) && k != restoredKey {
			return &SpecError{"spec.policy", fmt.Sprintf("%.40q is not known here: use %s", k, strings.Join(known, " and "))}
		}
	}
	if !p.source {
		byLength, err := choice(policy, "framing", "newline", "length")
		if byLength {
			p.framing = framedByLength
		}
		return err
	}
	once, err := choice(policy, "follow", "true", "false")
	if err != nil {
		return err
	}
	p.follow = !once
	switch at, set := policy["startAt"]; {
	case !set || at == "begin":
	case at == "end":
		p.atEnd = true
	default:
		first, err := strconv.ParseUint(at, 10, 62)
		if err != nil || first == 0 {
			return &SpecError{"spec.policy.startAt", fmt.Sprintf("%.40q is not known: use begin or end, or the number of a "+
				"line from 1 on", at)}
		}
		p.skips = first - 1
	}
	return nil
}

// guarantees compares what the spec states with what this connector can rule out.
func (p *plan) guarantees(evidence, loss string) error {
	var needed []string
	if p.source {
		want, err := sourceEvidence(evidence, "line")
		if err != nil {
			return err
		}
		p.want = want
		if want.Persistence < wire.Flushed {
			needed = []string{LossPowerCut}
		}
	} else {
		needed = []string{LossDuplicates}
		if evidence != string(control.Flushed) {
			return &SpecError{"spec.evidence", fmt.Sprintf("%.40q is not what a sink gives: a message is accepted when its "+
				"record is flushed, so state flushed", evidence)}
		}
	}
	return p.losses(loss, needed)
}

func (p *plan) losses(loss string, needed []string) error {
	may := []string{LossPowerCut}
	if p.route.routed() {
		may = append(may, lossUnroutable)
	}
	if !p.source {
		may = []string{LossDuplicates}
		if p.framing == framedByNewline {
			may = append(may, LossUnframed)
		}
	}
	stated := splitLosses(loss)
	for _, w := range stated {
		if !slices.Contains(may, w) {
			return &SpecError{"spec.loss", fmt.Sprintf("%.40q is not known here: use none, or %s, with commas between", w,
				strings.Join(may, " and "))}
		}
	}
	for _, w := range needed {
		if !slices.Contains(stated, w) {
			return &SpecError{"spec.loss", fmt.Sprintf("leaves out %q, which this direction and evidence cannot rule out: "+
				"state %q", w, strings.Join(needed, ","))}
		}
	}
	p.unframed = slices.Contains(stated, LossUnframed)
	return nil
}

// splitLosses returns the values of spec.loss, or nil for none.
func splitLosses(loss string) []string {
	stated := strings.Split(loss, ",")
	for i, w := range stated {
		stated[i] = strings.TrimSpace(w)
	}
	if slices.Equal(stated, []string{LossNone}) {
		return nil
	}
	return stated
}

// sourceEvidence parses what a source asks of its queue. unit is what the source publishes.
func sourceEvidence(evidence, unit string) (wire.Want, error) {
	want, err := wire.ParseWant(evidence)
	switch {
	case err != nil:
		return want, &SpecError{"spec.evidence", "of a source must be evidence that a queue can give: " + err.Error()}
	case want == wire.Accepted():
		return want, &SpecError{"spec.evidence", "accepted does not say that a " + unit + " is stored, and a source " +
			"resumes from what is stored: use stored:written, stored:flushed or replicated:N[:flushed]"}
	}
	return want, nil
}
