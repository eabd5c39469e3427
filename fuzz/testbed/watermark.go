package testbed

import (
	"errors"
	"os"
	"path/filepath"
)

// memoryDir is on tmpfs.
const memoryDir = "/dev/shm"

// createWatermarkDirs gives each node its own directory for its watermark file. End removes them, because a killed
// node leaves its file behind.
func (c *Cluster) createWatermarkDirs() (err error) {
	if c.memory, err = os.MkdirTemp(memoryDir, "weida-testbed-"); err != nil {
		return err
	}
	for _, x := range c.Nodes {
		x.watermarks = filepath.Join(c.memory, x.Name)
		if err := os.Mkdir(x.watermarks, 0o700); err != nil {
			return err
		}
	}
	return nil
}

// ClearWatermarks removes the watermark file of a node that is down, as a reboot does.
func (x *Node) ClearWatermarks() error {
	if x.watermarks == "" {
		return errors.New("bug: testbed: the node has no watermark directory")
	}
	return errors.Join(os.RemoveAll(x.watermarks), os.Mkdir(x.watermarks, 0o700))
}
