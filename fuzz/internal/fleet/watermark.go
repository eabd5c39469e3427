package fleet

import (
	"errors"
	"os"
	"path/filepath"
)

// memoryDir is on tmpfs.
const memoryDir = "/dev/shm"

// createWatermarkDirs gives each node its own directory for its watermark file. End removes them, because a killed
// node leaves its file behind.
func (f *Fleet) createWatermarkDirs() (err error) {
	if f.memory, err = os.MkdirTemp(memoryDir, "weida-fleet-"); err != nil {
		return err
	}
	for _, x := range f.Nodes {
		x.watermarks = filepath.Join(f.memory, x.Name)
		if err := os.Mkdir(x.watermarks, 0o700); err != nil {
			return err
		}
	}
	return nil
}

// ClearWatermarks removes the watermark file of a node that is down, as a reboot does.
func (x *Node) ClearWatermarks() error {
	if x.watermarks == "" {
		return errors.New("bug: fleet: the node has no watermark directory")
	}
	return errors.Join(os.RemoveAll(x.watermarks), os.Mkdir(x.watermarks, 0o700))
}
