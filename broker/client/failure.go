package client

import (
	"strings"

	"weida/broker/wire"
)

// failureText returns what a settle can carry of a handler's error.
func failureText(text string) string {
	const more = "…"
	if text = strings.ToValidUTF8(text, "\uFFFD"); len(text) > wire.SettleErrorMax {
		return strings.ToValidUTF8(text[:wire.SettleErrorMax-len(more)], "") + more
	}
	return text
}
