package connector

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/zeebo/xxh3"

	"weida/fsync"
)

// A cluster that is restored from a backup may use the connector directory of its original, and gives out the same
// uids. An owner file therefore names the connector that last used a state file, or that last wrote a sink's file.
// It is apart from the state file, because a release refuses a state with an unknown field.
//
// A connector that finds another owner starts as a new one.

// claim makes this connector the owner of its files. It removes a state that another connector has made obsolete.
func (c *file) claim(at place) error {
	if err := c.claimOne(at, at.owner()); err != nil || c.plan.source {
		return err
	}
	return c.claimOne(at, fmt.Sprintf("%ssink-%016x.owner", ownPrefix, xxh3.HashString(at.file)))
}

func (c *file) claimOne(at place, name string) error {
	me := fmt.Sprintf("%s %s\n", c.id(), c.o.Cluster)
	switch owner, err := fsync.ReadFile(c.o.Files, filepath.Join(at.dir, name), stateMax); {
	case errors.Is(err, fs.ErrNotExist): // any state is from a build without owner files
	case err != nil || string(owner) == me:
		return err
	default:
		if err := c.removeState(at); err != nil {
			return err
		}
	}
	return fsync.WriteFileAtomic(c.o.Files, at.dir, name, []byte(me))
}

// owner returns the name of the state's owner file.
func (at place) owner() string { return at.state + ".owner" }
