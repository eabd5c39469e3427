package client

import (
	"context"
	"strings"

	"weida/broker/wire"
	"weida/internal/cluster/feature"
)

// failureText returns what a settle can carry of a handler's error. That is nothing in an older cluster.
func (c *Client) failureText(ctx context.Context, queue, text string) string {
	if text == "" || !c.hasVersion(ctx, queue, feature.HandlerErrors) {
		return ""
	}
	const more = "…"
	if text = strings.ToValidUTF8(text, "\uFFFD"); len(text) > wire.SettleErrorMax {
		return strings.ToValidUTF8(text[:wire.SettleErrorMax-len(more)], "") + more
	}
	return text
}
