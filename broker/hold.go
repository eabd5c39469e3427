package broker

import (
	"fmt"
	"os"
	"strconv"

	"weida/broker/control"
)

// HoldVariable is the environment variable for Config.HoldVersion. The node file has no such key, because the previous
// release would refuse it.
const HoldVariable = "WEIDA_HOLD_VERSION"

// readHold completes and checks HoldVersion.
func (c *Config) readHold() error {
	name, text := HoldVariable, os.Getenv(HoldVariable)
	if c.HoldVersion != 0 {
		name, text = "HoldVersion", strconv.FormatUint(uint64(c.HoldVersion), 10)
	}
	if text == "" {
		return nil
	}
	version, err := strconv.ParseUint(text, 10, 32)
	if err != nil || version < uint64(control.MinClusterVersion) || version > uint64(control.MaxClusterVersion) {
		return fmt.Errorf("%s: %.80q is not a cluster version that this build can hold; set %d to be able to return to "+
			"the previous release, or leave it out; nothing was started or changed", name, text, control.MinClusterVersion)
	}
	c.HoldVersion = uint32(version)
	return nil
}

// holds reports whether the hold is below the version that this build would raise the cluster to.
func (c *Config) holds() bool { return c.HoldVersion != 0 && c.HoldVersion < control.MaxClusterVersion }
