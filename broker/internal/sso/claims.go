package sso

import (
	"encoding/json"
	"slices"
	"strings"

	"weida/broker/control"
)

// claims are the payload of a token, or an object within it.
type claims map[string]json.RawMessage

// clientOf returns the client of the first rule that matches, or "".
func (c claims) clientOf(rules []control.IssuerRule) string {
	if i := slices.IndexFunc(rules, c.match); i >= 0 {
		return rules[i].Client
	}
	return ""
}

func (c claims) match(rule control.IssuerRule) bool {
	for name, value := range rule.Claims {
		if !c.has(name, value) {
			return false
		}
	}
	return true
}

// has reports whether a claim has a value, or is a list with it. Many providers let users enter any address, so that
// counts only if the provider has verified it. OAuth writes a list of scopes as one text with spaces.
func (c claims) has(name, value string) bool {
	plain := strings.TrimPrefix(name, "/")
	if plain == "email" || plain == "phone_number" {
		if !c.has(plain+"_verified", "true") {
			return false
		}
	}
	claim := c.find(name)
	if (plain == "scope" || plain == "scp") && slices.Contains(strings.Split(textOf(claim), " "), value) {
		return true
	}
	var list []json.RawMessage
	if json.Unmarshal(claim, &list) != nil {
		list = []json.RawMessage{claim}
	}
	return slices.ContainsFunc(list, func(element json.RawMessage) bool { return textOf(element) == value })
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
