package broker

import (
	"cmp"

	"weida/fsync"
)

// Special values of Config.WatermarkDir.
const (
	WatermarkDirDefault = "/dev/shm"
	WatermarkDirOff     = "off"
)

// watermarks returns the memory for the watermark file, or nil for none. It warns at once of a configured directory
// that is unusable. The store reports an unusable default when a written queue first needs it.
func (c *Config) watermarks() fsync.Memory {
	if c.WatermarkDir == WatermarkDirOff {
		return nil
	}
	if simulated, ok := c.test.Files.(interface{ Memory() fsync.Memory }); ok {
		return simulated.Memory()
	}
	dir := cmp.Or(c.WatermarkDir, WatermarkDirDefault)
	if c.WatermarkDir != "" {
		if err := fsync.CheckSharedMemory(dir); err != nil {
			c.Log.Warn("the watermark directory is unusable; written queues recover from a crash of this process as "+
				"from a power cut", "watermarkDir", dir, "err", err,
				"remedy", "name a directory on a tmpfs, or write off in lower case")
		}
	}
	return fsync.SharedMemory(dir)
}
