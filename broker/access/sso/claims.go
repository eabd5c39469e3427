package sso

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control"
)

// claims are the payload of a token, or an object within it.
type claims map[string]json.RawMessage

// clientOf returns the client of the first rule that matches, or else why the token has none. A provider may leave out
// a claim that is too long. A rule that depends on such a claim is not passed over, because the client of a later rule
// may have more rights.
func (c claims) clientOf(rules []control.IssuerRule) (client, why string) {
	for _, rule := range rules {
		possible, unknown := c.match(rule)
		switch {
		case possible && unknown == "":
			return rule.Client, ""
		case possible:
			return "", fmt.Sprintf("may match a rule, but the provider has left out its claim %.80q; let it send fewer "+
				"values, or match another claim", unknown)
		}
	}
	usesAddress := func(rule control.IssuerRule) bool { return isOrLists(c["email"], rule.Claims["email"]) }
	if !c.verifies("email") && slices.ContainsFunc(rules, usesAddress) {
		return "", "matches no rule; its address counts only if email_verified or xms_edov is true"
	}
	return "", "matches no rule"
}

// match reports whether a rule can match. unknown is then "", or a claim of the rule that the provider has left out.
func (c claims) match(rule control.IssuerRule) (possible bool, unknown string) {
	for name, value := range rule.Claims {
		switch {
		case c.has(name, value):
		case c.leftOut(strings.TrimPrefix(name, "/")):
			unknown = name
		default:
			return false, ""
		}
	}
	return true, unknown
}

// leftOut reports whether the token says that it lacks a claim which its subject has. Entra ID does so with more than
// 200 groups.
func (c claims) leftOut(name string) bool {
	var elsewhere claims
	_ = json.Unmarshal(c["_claim_names"], &elsewhere) // most tokens lack it
	return c[name] == nil && (elsewhere[name] != nil || (name == "groups" && textOf(c["hasgroups"]) == "true"))
}

// has reports whether a claim has a value, or is a list with it. Many providers let users enter any address, so that
// counts only if the provider has verified it. OAuth writes a list of scopes as one text with spaces.
func (c claims) has(name, value string) bool {
	plain := strings.TrimPrefix(name, "/")
	if (plain == "email" || plain == "phone_number") && !c.verifies(plain) {
		return false
	}
	claim := c.find(name)
	if (plain == "scope" || plain == "scp") && slices.Contains(strings.Split(textOf(claim), " "), value) {
		return true
	}
	return isOrLists(claim, value)
}

// verifies reports whether the provider has verified a claim. Entra ID has xms_edov in place of email_verified.
func (c claims) verifies(name string) bool {
	verified := c[name+"_verified"]
	if verified == nil && name == "email" {
		verified = c["xms_edov"]
	}
	return isOrLists(verified, "true")
}

// isOrLists reports whether a claim is a value, or is a list with it. No claim has the value "".
func isOrLists(claim json.RawMessage, value string) bool {
	var list []json.RawMessage
	if json.Unmarshal(claim, &list) != nil {
		list = []json.RawMessage{claim}
	}
	return value != "" && slices.ContainsFunc(list, func(e json.RawMessage) bool { return textOf(e) == value })
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

// find returns the claim with a name, or at a JSON pointer. It is nil if there is none.
func (c claims) find(name string) json.RawMessage {
	pointer, nested := strings.CutPrefix(name, "/")
	if !nested {
		return c[name]
	}
	first, rest, deeper := strings.Cut(pointer, "/")
	claim := c[pointerEscapes.Replace(first)]
	if !deeper {
		return claim
	}
	var inner claims
	if json.Unmarshal(claim, &inner) != nil {
		return nil
	}
	return inner.find("/" + rest)
}

// textOf returns a string, or a number or a boolean as it is written. Anything else is "", which no rule has.
func textOf(value json.RawMessage) (text string) {
	if json.Unmarshal(value, &text) == nil || len(value) == 0 || value[0] == '{' || value[0] == '[' {
		return text
	}
	return string(value)
}
