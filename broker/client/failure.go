package client

import (
	"context"
	"strings"
	"time"

	"weida/broker/wire"
	"weida/internal/feature"
)

const (
	// versionWait limits how long a settle waits to learn whether it may carry an error.
	versionWait = time.Second
	// versionPause is how long the client believes that a cluster takes no errors.
	versionPause = time.Minute
)

// failureText returns what a settle can carry of a handler's error. That is nothing in an older cluster.
func (c *Client) failureText(ctx context.Context, queue, text string) string {
	if text == "" || !c.takesErrors(ctx, queue) {
		return ""
	}
	const more = "…"
	if text = strings.ToValidUTF8(text, "\uFFFD"); len(text) > wire.SettleErrorMax {
		return strings.ToValidUTF8(text[:wire.SettleErrorMax-len(more)], "") + more
	}
	return text
}

func (c *Client) takesErrors(ctx context.Context, queue string) bool {
	if refused := c.errorsRefused.Load(); c.settleErrors.Load() || refused != nil && time.Since(*refused) < versionPause {
		return c.settleErrors.Load()
	}
	ctx, cancel := context.WithTimeout(ctx, versionWait)
	defer cancel()
	switch err := c.requireVersion(ctx, queue, feature.HandlerErrors, 0); {
	case err == nil:
		c.settleErrors.Store(true)
	case hasCode(err, wire.NeedsUpgrade):
		c.errorsRefused.Store(new(time.Now()))
	}
	return c.settleErrors.Load()
}
