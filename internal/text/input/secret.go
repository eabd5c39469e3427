package input

import "regexp"

// secretSigns matches the kind Connector, the usual names of secrets, and a URL with a user or a query.
var secretSigns = regexp.MustCompile(`(?i)\bconnector\b|passw|token|secret|[^\s\[{,]@|://\S*\?`)

// MayHoldSecret reports whether a user may have put a password into a document. An error about such a document gives
// positions and field names, and repeats no values.
func MayHoldSecret(document []byte) bool { return secretSigns.Match(document) }
