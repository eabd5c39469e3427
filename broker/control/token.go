package control

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"weida/internal/varint"
)

// TokensMax limits the bearer tokens of one client.
const TokensMax = 16

// TokenPrefix begins every token that `weida client token add` makes, so that scanners and logs can recognize one.
const TokenPrefix = "weida_"

const tokenHashPrefix = "sha256:"

// Token lets the holder of a secret use the HTTP API as a client. The registry has only the secret's hash.
type Token struct {
	Name string `json:"name"`
	Hash string `json:"hash"` // as HashToken returns it
	// Expires is the token's end in the form of RFC 3339, or empty. A change that omits it keeps the current end.
	Expires string `json:"expires,omitempty"`
}

// HashToken returns the hash of a token. A token has 256 random bits, so it needs no salt and no slow hash.
func HashToken(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return tokenHashPrefix + hex.EncodeToString(sum[:])
}

// tokensFlaw returns the first invalid field of a list of tokens, or "". It never repeats a hash, because a user may
// have written the token in its place.
func tokensFlaw(tokens []Token) (field, why string) {
	if len(tokens) > TokensMax {
		return "spec.tokens", fmt.Sprintf("is too long: a client may have %d tokens; revoke one", TokensMax)
	}
	for i, t := range tokens {
		field := fmt.Sprintf("spec.tokens[%d]", i)
		digits, prefixed := strings.CutPrefix(t.Hash, tokenHashPrefix)
		switch {
		case plainNameFlaw(t.Name) != "":
			return field + ".name", plainNameFlaw(t.Name)
		case strings.HasPrefix(t.Name, TokenPrefix):
			return field + ".name", "begins with " + TokenPrefix + ", as a token does; a name is not secret, so use another"
		case !prefixed || len(digits) != 2*sha256.Size || strings.Trim(digits, "0123456789abcdef") != "":
			return field + ".hash", "is not sha256: and 64 lower-case hexadecimal digits; `weida client token add` makes a token"
		case !t.hasValidEnd():
			return field + ".expires", "is not a time such as 2030-01-31T12:00:00Z"
		case slices.ContainsFunc(tokens[:i], func(o Token) bool { return o.Name == t.Name || o.Hash == t.Hash }):
			return field, "has the name or the hash of an earlier token"
		}
	}
	return "", ""
}

// TokensOf returns the tokens of a client, which need not exist. They are shared and must not be changed.
func (s *State) TokensOf(client string) []Token {
	if c := s.clients.byName[client]; c != nil {
		return c.Spec.Tokens
	}
	return nil
}

// hasTokens reports whether the mutation replaces a client's tokens.
func (m *Mutation) hasTokens() bool { return m.Client != nil && m.Client.Tokens != nil }

// tokenHolder returns a client other than self that has one of the tokens, or nil.
func (t *ClientTable) tokenHolder(tokens []Token, self *Client) *Client {
	for _, token := range tokens {
		if c := t.byToken[token.Hash]; c != nil && c != self {
			return c
		}
	}
	return nil
}

func appendTokens(b []byte, tokens []Token) []byte {
	b = varint.Append(b, uint64(len(tokens)))
	for _, t := range tokens {
		b = appendText(appendText(b, t.Name), t.Hash)
	}
	return b
}

// tokens never returns nil.
func (d *decoder) tokens() []Token {
	tokens := []Token{}
	for range d.count(2) {
		tokens = append(tokens, Token{Name: d.text(), Hash: d.text()})
	}
	return tokens
}

// tokenMutation decodes a command with numberTokenMutation.
func (d *decoder) tokenMutation(rules int) *Mutation {
	m := d.mutation(rules)
	if m.Client == nil {
		d.Fail("tokens without a client's spec")
		return m
	}
	m.Client.Tokens = d.tokens()
	return m
}
