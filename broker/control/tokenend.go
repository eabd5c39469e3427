package control

import (
	"slices"
	"time"

	"weida/broker/control/feature"
)

// End returns when the token expires, or the zero time if it never does.
func (t Token) End() time.Time {
	end, _ := time.Parse(time.RFC3339, t.Expires) // an error comes with the zero time
	return end
}

// hasValidEnd reports whether Expires is empty, or a time since 1970.
func (t Token) hasValidEnd() bool {
	return t.Expires == "" || (len(t.Expires) <= len(time.RFC3339Nano) && t.End().Unix() > 0)
}

// tokenEndsField has a text for each of a spec's tokens, which precede it.
var tokenEndsField = specField[ClientSpec]{
	tag: 111,
	needs: needsIf("a token that expires", feature.TokenEnds, func(s *ClientSpec) bool {
		return slices.ContainsFunc(s.Tokens, func(t Token) bool { return t.Expires != "" })
	}),
	append: func(b []byte, s *ClientSpec) []byte {
		for _, t := range s.Tokens {
			b = appendText(b, t.Expires)
		}
		return b
	},
	read: func(d *decoder, s *ClientSpec) {
		for i := range s.Tokens {
			s.Tokens[i].Expires = d.text()
		}
	},
}

// keepEnds gives each token without an end the end that it had before. A program that knows no ends would otherwise
// remove them all when it adds a token.
func keepEnds(tokens, before []Token) {
	for _, old := range before {
		if i := slices.IndexFunc(tokens, func(t Token) bool { return t.Hash == old.Hash && t.Expires == "" }); i >= 0 {
			tokens[i].Expires = old.Expires
		}
	}
}
