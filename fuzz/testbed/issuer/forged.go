package issuer

import (
	"encoding/base64"
	"strings"
)

// Unsigned returns a token with the same claims, the algorithm none and no signature.
func Unsigned(token string) string {
	return encode(`{"alg":"none"}`) + "." + strings.Split(token, ".")[1] + "."
}

// Altered returns a token with one more claim and the same signature.
func Altered(token string) string {
	parts := strings.Split(token, ".")
	payload, _ := base64.RawURLEncoding.DecodeString(parts[1]) // the token is well-formed
	parts[1] = encode(`{"altered":true,` + string(payload[1:]))
	return strings.Join(parts, ".")
}

// WithHeader returns a token with the same claims and signature, and another header.
func WithHeader(token, header string) string {
	_, rest, _ := strings.Cut(token, ".")
	return encode(header) + "." + rest
}

func encode(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
