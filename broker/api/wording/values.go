package wording

import (
	"cmp"
	"fmt"
	"strings"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/lists"
)

// Size formats a byte count.
func Size(n uint64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	v, unit := float64(n), ""
	for _, unit = range []string{"KiB", "MiB", "GiB", "TiB"} {
		if v /= 1 << 10; v < 1<<10 {
			break
		}
	}
	return fmt.Sprintf("%.1f %s", v, unit)
}

// Amount formats a number with a noun, in the plural if needed.
func Amount(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// UnlessZero formats n, or returns "" for 0.
func UnlessZero(format string, n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(format, n)
}

// OrDash returns v, or a dash if it is empty.
func OrDash(v string) string { return cmp.Or(v, "-") }

// Join joins words with commas, and the last two with the conjunction last.
func Join(words []string, last string) string {
	n := len(words) - 1
	if n == 0 {
		return words[0]
	}
	return strings.Join(words[:n], ", ") + " " + last + " " + words[n]
}

// TokenNames lists the names of a client's tokens.
func TokenNames(tokens []control.Token) string {
	names := lists.Map(tokens, func(t control.Token) string {
		if t.Expires != "" {
			return t.Name + " (until " + Printable(t.Expires) + ")"
		}
		return t.Name
	})
	return OrDash(strings.Join(names, ","))
}

// GroupReason returns why a group is not healthy. It adds the voters that do not answer, unless the reason names them.
func GroupReason(g *status.GroupState, c *status.ClusterStatus) string {
	away := make(map[uint64]string)
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Live != nil && !n.Live.Reached {
			away[n.Metadata.UID] = n.Metadata.Name
		}
	}
	var names []string
	for _, number := range g.CurrentVoters {
		name := away[number]
		if name != "" && !strings.Contains(g.Why, name+",") && !strings.Contains(g.Why, name+" ") {
			names = append(names, name)
		}
	}
	switch len(names) {
	case 0:
		return g.Why
	case 1:
		return g.Why + ", " + names[0] + " does not answer"
	}
	return g.Why + ", " + Join(names, "and") + " do not answer"
}

// Findings formats the findings of a check, one indented line each.
func Findings(findings []status.Finding) string {
	var b strings.Builder
	for _, f := range findings {
		fmt.Fprintf(&b, "  %s: %s; needed: %s\n", f.Group, f.Why, f.Needed)
	}
	return Visible(b.String())
}
