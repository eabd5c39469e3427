package admin

import (
	"context"
	"net/http"

	"weida/broker/wire"
)

var paramCurrent = param{"current", "1 refuses the list unless this node has caught up with the control group's leader"}

// follower is a Node whose copy of the registry may lag.
type follower interface {
	// CatchUp waits until the copy has all that the control group's leader has. It returns false if that takes too long.
	CatchUp(ctx context.Context) bool
}

// catchUp brings the registry up to date if the request asks for that.
func (h *handler) catchUp(c *call) error {
	current, err := c.flag(paramCurrent.name)
	if err != nil || !current {
		return err
	}
	if f, lags := h.node.(follower); lags && !f.CatchUp(c.Context()) {
		return refuse(http.StatusServiceUnavailable, wire.NotCommitted,
			"no leader of the control group confirms that this node's copy of the registry is current")
	}
	return nil
}
