package broker

import (
	"fmt"
	"os"
	"strconv"

	"weida/internal/host/mount"
)

// checkDurable refuses a data directory on which flushed evidence would be false, unless the operator allows that.
func (c *Config) checkDurable() error {
	why := mount.VolatileAt(c.Dir)
	if why == "" {
		return nil
	}
	allowed, _ := strconv.ParseBool(os.Getenv(mount.AllowVariable)) // any other value allows nothing
	if !allowed && !c.AllowVolatileData {
		return fmt.Errorf("a power cut would lose the messages in %s that are confirmed as flushed, because %s; nothing "+
			"was started; put the data directory on a disk, or for a test set `allowVolatileData: true` in the node file "+
			"or %s=true in the environment", c.Dir, why, mount.AllowVariable)
	}
	c.Log.Warn("allowVolatileData is set, and a power cut loses flushed messages", "data", c.Dir, "why", why)
	return nil
}
