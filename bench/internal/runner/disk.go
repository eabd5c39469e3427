package runner

import (
	"errors"
	"path/filepath"

	"weida/bench/internal/report"
	"weida/fsync"
	"weida/fsync/flushprobe"
)

// probeDisk times small writes to a temporary file in dir.
func probeDisk(dir string) (report.Probe, error) {
	const size, writes = flushprobe.SizeDefault, 100
	r, err := flushprobe.Run(fsync.OS(), filepath.Join(dir, "probe"), flushprobe.Options{Size: size, Writes: writes})
	if err != nil {
		return report.Probe{}, err
	}
	return report.Probe{
		Writes: writes, P50: report.Micros(r.Quantile(0.5)), P99: report.Micros(r.Quantile(0.99)),
		Rate: float64(writes) / r.Total.Seconds(),
	}, nil
}

// FlushFileSystem writes the dirty pages of dir's file system to the disk.
func FlushFileSystem(dir string) error {
	d, err := fsync.OS().OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.SyncFS(), d.Close())
}
