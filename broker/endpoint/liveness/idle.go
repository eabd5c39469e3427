package liveness

import (
	"cmp"
	"sync/atomic"
	"time"
)

// IdleOverride replaces an idle timeout for the connections that the process opens from then on. Only tests set one, to
// show that something else than the timeout has ended a connection.
type IdleOverride struct{ timeout atomic.Int64 }

// The overrides for the connections of clients, including those that a node forwards on, and for links between nodes.
var ClientIdle, PeerIdle IdleOverride

// Set sets the timeout. Zero removes the override.
func (o *IdleOverride) Set(timeout time.Duration) { o.timeout.Store(int64(timeout)) }

// Or returns the timeout that is set, or else the usual one.
func (o *IdleOverride) Or(usual time.Duration) time.Duration {
	return cmp.Or(time.Duration(o.timeout.Load()), usual)
}
