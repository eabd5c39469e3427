package connector

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
)

const (
	windowKey     = "window"
	windowDefault = 1024
	windowMax     = 8192
	// windowBytes bounds the bodies in flight. The message that reaches the bound may exceed it.
	windowBytes = 16 << 20
)

// remotePlan is the parsed spec of a connector to another broker.
type remotePlan struct {
	source      bool
	queue       string
	route       route
	remote      driver.Remote
	window      int
	credentials credentialFiles
	claim       claim
}

func parseRemote(s control.ConnectorSpec, d driver.Driver) (p remotePlan, err error) {
	p = remotePlan{source: s.Direction == "source", queue: s.Queue}
	if s.Direction != "source" && s.Direction != "sink" {
		return p, &SpecError{"spec.direction", fmt.Sprintf("%.40q is not known: use source or sink", s.Direction)}
	}
	if p.route, err = parseRoute(s); err != nil {
		return p, err
	}
	if err := cmp.Or(checkAddress(s.Address), checkRestored(s)); err != nil {
		return p, err
	}
	policy := maps.Clone(s.Policy)
	delete(policy, nodeKey)
	delete(policy, restoredKey)
	if p.window, err = takeWindow(policy); err != nil {
		return p, err
	}
	if p.credentials, err = takeCredentials(policy, s.Address); err != nil {
		return p, err
	}
	if p.remote, err = d.Parse(driver.Spec{Source: p.source, Address: s.Address, Policy: policy}); err != nil {
		if bad, ok := errors.AsType[*driver.SpecError](err); ok {
			return p, &SpecError{bad.Field, printable(withSharedKeys(bad.Why))}
		}
		return p, &SpecError{"spec", "is invalid: " + printable(err.Error())}
	}
	if p.claim, err = parseClaim(p.source, s.Evidence, s.Loss); err != nil {
		return p, err
	}
	return p, p.claim.checkBounds(p.remote.Bounds())
}

// withSharedKeys completes a driver's list of policy keys. A driver does not know the keys that parseRemote removes.
func withSharedKeys(why string) string {
	if !strings.HasPrefix(why, "is unknown;") && !strings.HasPrefix(why, "has the unknown key ") {
		return why
	}
	shared := []string{nodeKey, windowKey, userKey, passwordKey, tokenKey, caKey, certKey, keyKey}
	return why + "; the keys shared by all protocols are " + strings.Join(shared, ", ")
}

// checkAddress refuses an address that may contain a secret. No error repeats the address.
func checkAddress(address string) error {
	switch {
	case address == "":
		return &SpecError{"spec.address", "is empty: it is the URL of the other broker"}
	case strings.Contains(address, "@"):
		return &SpecError{"spec.address", "must not contain a user or password: use the policy keys user and passwordFile"}
	case strings.ContainsAny(address, "?#"):
		return &SpecError{"spec.address", "must not contain a query or fragment: settings belong in spec.policy"}
	case strings.ContainsFunc(address, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }):
		return &SpecError{"spec.address", "must not contain spaces or control characters"}
	}
	return nil
}

// takeWindow removes the window from policy, and returns it.
func takeWindow(policy map[string]string) (int, error) {
	text, ok := policy[windowKey]
	if !ok {
		return windowDefault, nil
	}
	delete(policy, windowKey)
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > windowMax {
		return 0, &SpecError{"spec.policy." + windowKey, fmt.Sprintf("must be a number from 1 to %d", windowMax)}
	}
	return n, nil
}

// LossUnfit means that a connector to another broker rejects a message that the receiving side can never take.
const LossUnfit = "unfit"

// remoteLosses are the known losses, in the order in which texts list them.
var remoteLosses = []string{
	driver.LossDuplicates, driver.LossPowerCut, driver.LossRestart, driver.LossUncleanElection, driver.LossCompaction,
	LossUnfit, lossUnroutable,
}

// claim is what a spec states about evidence and loss.
type claim struct {
	source   bool
	evidence wire.Evidence
	losses   []string
}

func parseClaim(source bool, evidence, loss string) (c claim, err error) {
	c = claim{source: source, losses: splitLosses(loss)}
	if source {
		if c.evidence, err = sourceEvidence(evidence, "message"); err != nil {
			return c, err
		}
	} else if c.evidence, err = wire.ParseWant(evidence); err != nil {
		return c, &SpecError{"spec.evidence", "of a sink is what the other broker's confirmation certifies: " + err.Error()}
	}
	for _, w := range c.losses {
		if !slices.Contains(remoteLosses, w) {
			return c, &SpecError{"spec.loss", fmt.Sprintf("%.40q is not known here: use none, or some of %s, with commas "+
				"between", w, strings.Join(remoteLosses, ", "))}
		}
	}
	return c, nil
}

// allows reports whether the spec names a loss. A restart includes a power cut.
func (c claim) allows(loss string) bool {
	return slices.Contains(c.losses, loss) || loss == driver.LossPowerCut && c.allows(driver.LossRestart)
}

// given returns the evidence that the connector has with g. A driver that names none gives the weakest.
func (c claim) given(g driver.Guarantee) wire.Evidence {
	switch {
	case c.source:
		return c.evidence
	case g.Evidence.Validate() != nil:
		return wire.Accepted()
	}
	return g.Evidence
}

// needed returns the losses that a spec with the evidence e must allow.
func (c claim) needed(e wire.Evidence, g driver.Guarantee) []string {
	follows := map[string]bool{
		driver.LossDuplicates: !c.source,
		driver.LossPowerCut:   e.Persistence < wire.Flushed || slices.Contains(g.Losses, driver.LossRestart),
		driver.LossRestart:    e.Persistence == wire.None,
	}
	return slices.DeleteFunc(slices.Clone(remoteLosses), func(w string) bool {
		return !follows[w] && !slices.Contains(g.Losses, w)
	})
}

func joinLosses(losses []string) string { return cmp.Or(strings.Join(losses, ","), LossNone) }

// correction says what a spec with the evidence e must state. It keeps the spec's choices about unfit and unroutable
// messages.
func (c claim) correction(e wire.Evidence, g driver.Guarantee) string {
	losses := c.needed(e, g)
	if slices.Contains(losses, driver.LossRestart) { // it covers a power cut
		losses = slices.DeleteFunc(losses, func(w string) bool { return w == driver.LossPowerCut })
	}
	for _, chosen := range []string{LossUnfit, lossUnroutable} {
		if c.allows(chosen) && !slices.Contains(losses, chosen) {
			losses = append(losses, chosen)
		}
	}
	return fmt.Sprintf("write evidence: %q and loss: %q", e.String(), joinLosses(losses))
}

// overstated returns the field that claims more than g, or nil. instead is the evidence to suggest if g has too little.
func (c claim) overstated(g driver.Guarantee, instead wire.Evidence) *SpecError {
	if !c.given(g).Covers(c.evidence) {
		return &SpecError{"spec.evidence", fmt.Sprintf("%q is more than the other broker's confirmation certifies%s: %s",
			c.evidence.String(), inBrackets(g.Basis), c.correction(instead, g))}
	}
	if missing := slices.DeleteFunc(c.needed(c.evidence, g), c.allows); len(missing) > 0 {
		return &SpecError{"spec.loss", fmt.Sprintf("leaves out %q, which this connector cannot rule out%s: %s",
			joinLosses(missing), inBrackets(c.causes(missing, g)), c.correction(c.evidence, g))}
	}
	return nil
}

// causes says why the spec needs these losses. It gives g's basis only for those that do not follow from the spec.
func (c claim) causes(losses []string, g driver.Guarantee) string {
	var list []string
	for _, w := range losses {
		switch {
		case w == driver.LossDuplicates && !c.source:
			list = append(list, "any sink can repeat a message after a failure")
		case w == driver.LossPowerCut && c.evidence.Persistence < wire.Flushed:
			list = append(list, "spec.evidence includes no flush")
		case w == driver.LossRestart && c.evidence.Persistence == wire.None:
			list = append(list, "spec.evidence includes no disk, and restart covers power-cut")
		case g.Basis != "":
			return strings.Join(append(list, g.Basis), "; ")
		}
	}
	return strings.Join(list, "; ")
}

func inBrackets(sentence string) string {
	if sentence == "" {
		return ""
	}
	return " (" + strings.TrimSuffix(sentence, ".") + ")"
}

// checkBounds refuses a spec that no server can meet. It suggests the closest evidence that one could.
func (c claim) checkBounds(bounds driver.Guarantee) error {
	best := c.given(bounds)
	closest := wire.Replicated(min(best.Replicas, c.evidence.Replicas), min(best.Persistence, c.evidence.Persistence))
	if bad := c.overstated(bounds, closest); bad != nil {
		return bad
	}
	return nil
}

// check stops a connector whose spec claims more than the other broker gives.
func (c claim) check(found driver.Guarantee) error {
	if bad := c.overstated(found, c.given(found)); bad != nil {
		return &stopError{reasonOverstated, bad.Field + " " + bad.Why + "; nothing is moved until then"}
	}
	return nil
}
