package runner

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weida/fuzz/powercut"
)

// VolumeFlags describe the imitated cloud volume that each node gets.
//
// That is a loop device over memory that limits its requests and bytes a second, and adds a latency. Adjacent requests
// count as one towards the limit, up to 256 KiB. The report counts each. The imitation uses the same cores as the
// nodes, so a small volume stands in for a larger one under more load.
type VolumeFlags struct {
	requests, mib  float64
	latency        time.Duration
	fs, mountFlags string
}

func (v *VolumeFlags) Declare(f *Flags, requests float64) {
	f.Float64Var(&v.requests, "volume-requests", requests,
		"give each node an imitated cloud volume of `N` requests a second, which needs root; 0 uses the disk of --dir")
	f.Factor(&v.mib, "volume-mib", 125, "MiB a second of each volume")
	f.Delay(&v.latency, "volume-latency", 500*time.Microsecond, "added to each request of a volume")
	f.StringVar(&v.fs, "volume-fs", "ext4", "file system of the volumes: ext4 or xfs")
	f.StringVar(&v.mountFlags, "volume-mount", "", "mount `OPTIONS` of the volumes, such as data=journal")
	f.Want("volume-fs", "ext4 or xfs", func() bool { return v.fs == "ext4" || v.fs == "xfs" })
	f.Check(func() error {
		for _, flag := range []string{"volume-mib", "volume-latency", "volume-fs", "volume-mount"} {
			if v.requests == 0 && f.Changed(flag) {
				return fmt.Errorf("--%s has no effect without --volume-requests", flag)
			}
		}
		if v.requests > 0 {
			mount := strings.TrimSpace(v.fs + " " + v.mountFlags)
			f.Run.Volume = fmt.Sprintf("%g requests and %g MiB a second, %s", v.requests, v.mib, mount)
		}
		return FailIf(v.requests < 0, "--volume-requests must not be negative")
	})
}

// Site is the place of one cluster of Nodes nodes.
type Site struct {
	Dir     string
	volumes EmulatedDisks // none on the disk of Dir
}

// Nodes is the number of nodes of a replicated cluster, and of replicas of each of its queues.
const Nodes = 3

// Data returns where a node keeps its data: on its volume if it has one, and otherwise in fallback.
func (s Site) Data(node int, fallback string) string {
	if s.volumes.List == nil {
		return fallback
	}
	return filepath.Join(s.volumes.List[node].Mount(), "data")
}

// CountDevices returns the sums for all nodes. Without volumes, they include the writes of all other programs.
func (s Site) CountDevices() (sum DeviceCounts) {
	if s.volumes.List == nil {
		return countDevice(s.Dir)
	}
	for _, disk := range s.volumes.List {
		stats := disk.Stats()
		sum.Requests += int64(stats.Writes)
		sum.Bytes += stats.Bytes
	}
	return sum
}

// With calls f with a new site in parent, and removes that afterwards.
func (v *VolumeFlags) With(parent string, f func(Site) error) (err error) {
	var s Site
	if s.Dir, err = os.MkdirTemp(parent, "cluster-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, RemoveAll(s.Dir)) }()
	if v.requests == 0 {
		return f(s)
	}
	o := powercut.Options{FS: v.fs, MountOptions: v.mountFlags, Size: 16 << 30}
	if v.fs == "ext4" { // the journal of a volume of some size, and no writes of zeros
		o.Format = "-J size=512 -E nodiscard,assume_storage_prezeroed=1"
	}
	if s.volumes, err = NewEmulatedDisks(Nodes, o); err != nil {
		return err
	}
	for _, disk := range s.volumes.List {
		disk.Limit(powercut.Limits{Requests: v.requests, Bytes: v.mib * (1 << 20), Latency: v.latency})
	}
	return errors.Join(f(s), s.volumes.Close())
}

// DeviceCounts are the writes of block devices.
type DeviceCounts struct{ Requests, Bytes int64 }

// countDevice returns the counts of a path's device since boot, or zeros if the kernel has none.
func countDevice(path string) DeviceCounts {
	// These are indexes of fields; see Documentation/block/stat.rst in Linux.
	const writes, writtenSectors = 4, 6
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil {
		return DeviceCounts{}
	}
	b, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	fields := strings.Fields(string(b))
	if err != nil || len(fields) <= writtenSectors {
		return DeviceCounts{}
	}
	field := func(i int) int64 {
		n, _ := strconv.ParseInt(fields[i], 10, 64) // 0 unless it is a number
		return n
	}
	return DeviceCounts{field(writes), 512 * field(writtenSectors)}
}

// EmulatedDisks are one disk per node. They are kept in memory, so that other programs' writes do not slow them.
type EmulatedDisks struct {
	dir    string
	List   []*powercut.Disk
	forget func() // takes the disks out of children; nil until all exist
}

func NewEmulatedDisks(n int, o powercut.Options) (d EmulatedDisks, err error) {
	if err := powercut.Available(); err != nil {
		return d, fmt.Errorf("emulated disks are unavailable: %w", err)
	}
	if d.dir, err = os.MkdirTemp("/dev/shm", "bench-disks-"); err != nil {
		return d, err
	}
	for i := range n {
		disk, err := powercut.New(filepath.Join(d.dir, fmt.Sprint("node", i+1)), o)
		if err != nil {
			return d, errors.Join(err, d.Close())
		}
		d.List = append(d.List, disk)
	}
	d.forget = Children.Add(d.remove)
	return d, nil
}

// Close removes the disks. The nodes must have exited.
func (d EmulatedDisks) Close() error {
	if d.forget != nil {
		d.forget()
	}
	return d.remove()
}

func (d EmulatedDisks) remove() (err error) {
	for _, disk := range d.List {
		disk.Limit(powercut.Limits{}) // an unmount writes what is dirty
		err = errors.Join(err, disk.Close())
	}
	if err != nil {
		return fmt.Errorf("%w; files remain in %s", err, d.dir)
	}
	return os.RemoveAll(d.dir)
}
