package broker

import (
	"fmt"
	"os"
	"strconv"

	"weida/internal/host/mount"
)

// refusedAsVolatile returns why a power cut loses what is flushed in a directory, unless the operator allows that.
func (c *Config) refusedAsVolatile(dir string) string {
	allowed, _ := strconv.ParseBool(os.Getenv(mount.AllowVariable)) // any other value allows nothing
	if allowed || c.AllowVolatileData {
		return ""
	}
	return mount.VolatileAt(dir)
}

// checkDurable refuses a data directory on which flushed evidence would be false.
func (c *Config) checkDurable() error {
	if why := c.refusedAsVolatile(c.Dir); why != "" {
		return fmt.Errorf("a power cut would lose the messages in %s that are confirmed as flushed, because %s; nothing "+
			"was started; put the data directory on a disk, or for a test set `allowVolatileData: true` in the node file "+
			"or %s=true in the environment", c.Dir, why, mount.AllowVariable)
	}
	if why := mount.VolatileAt(c.Dir); why != "" {
		c.Log.Warn("allowVolatileData is set, and a power cut loses flushed messages", "data", c.Dir, "why", why)
	}
	return nil
}
