package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weida/internal/host/mount"
	"weida/internal/lists"
)

// File system types, by how far fdatasync can be trusted on them.
var (
	// goodTypes are tested with power cuts on real block devices.
	goodTypes = []string{"ext4", "xfs"}
	// volatileTypes lose their data at power-off, or pass flushes to an unknown layer.
	volatileTypes = []string{"tmpfs", "ramfs", "devtmpfs", "overlay", "aufs", "squashfs", "rootfs"}
	// remoteTypes leave data, locks or both to another machine or program.
	remoteTypes = []string{
		"nfs", "nfs4", "cifs", "smb3", "smbfs", "ceph", "9p", "virtiofs", "glusterfs", "lustre", "afs", "vboxsf", "gfs2",
		"ocfs2", "beegfs", "fuse", "fuseblk",
	}
)

const ownDisk = "put the data directory on a local disk with ext4 or xfs"

func fileSystem(m *Mount) Check {
	kind, _, _ := strings.Cut(m.Type, ".")
	where := fmt.Sprintf("%s at %s (%s)", m.Type, m.Point, m.Source)
	switch {
	case slices.Contains(goodTypes, m.Type):
		return ok("%s", where)
	case m.Type == "overlay" || m.Type == "aufs":
		return fail("mount a volume for the data directory: "+ownDisk,
			"%s: a container layer, which is deleted with the container and may ignore flushes", where)
	case slices.Contains(volatileTypes, m.Type):
		return fail(ownDisk, "%s: it is in memory, so all messages are lost at power-off", where)
	case slices.Contains(remoteTypes, kind):
		return fail(ownDisk+"; weida replicates the data itself",
			"%s: flushes and locks depend on another machine or program",
			where)
	case m.Type == "btrfs":
		return warn("prefer ext4 or xfs; the power-cut tests run there",
			"%s: it reports lost writes correctly, but copies on every write, so preallocation has no effect", where)
	}
	return warn("prefer ext4 or xfs; other file systems have no power-cut tests", "%s: not tested with this "+
		"store", where)
}

func mountOptions(m *Mount) Check {
	if o := lists.First(m.Options, mount.DropsFlushes); o != "" {
		return fail("mount it without "+o, "%s is mounted with %s: on purpose, flushes are not passed on to the disk, so "+
			"acknowledged messages can be lost in a power cut", m.Point, o)
	}
	switch {
	case slices.Contains(m.Options, "ro"):
		return fail("check the kernel log for the cause, repair the disk, then remount it read-write",
			"%s is read-only; the kernel often remounts it so after an I/O error", m.Point)
	case slices.Contains(m.Options, "sync"):
		return warn("mount it without sync; the store flushes what it promises",
			"%s is mounted with sync: every write waits for the disk, even if it needs no flush", m.Point)
	}
	return ok("%s", commas(m.Options))
}

func ownFileSystem(m *Mount) Check {
	const do = "give the data directory its own file system, so that other programs cannot slow " +
		"its flushes or fill its disk"
	switch {
	case m.Point == "/":
		return warn(do, "the data directory shares / with the system")
	case m.Root != "/":
		return warn(do, "%s is only part of a file system (%s of %s)", m.Point, m.Root, m.Source)
	case m.Others > 0:
		return warn(do, "%d other entries share %s with the data directory", m.Others, m.Point)
	}
	return ok("%s holds nothing else", m.Point)
}

func writeCache(d *Devices) Check {
	var words []string
	for _, v := range d.List {
		switch {
		case v.Memory:
			return fail(ownDisk, "%s is memory, not a disk: all data is lost at power-off", v.Name)
		case v.Cache == "write through" && strings.HasPrefix(v.DriveCache, "write back"):
			return fail(fmt.Sprintf("echo 'write back' > /sys/block/%s/queue/write_cache, and find out who changed it", v.Name),
				"the drive %s has a volatile write cache, and the kernel was told that it has none: flushes never reach it",
				v.Name)
		case v.Cache == "write back":
			words = append(words, v.Name+" has a volatile write cache, which the kernel flushes")
		case v.Cache == "write through":
			words = append(words, v.Name+" claims to have no volatile write cache")
		default:
			words = append(words, v.Name+" does not say")
		}
	}
	return ok("%s", strings.Join(words, "; "))
}

// plausible returns the shortest time, in microseconds, that a real write and flush can take on a device, and why.
func plausible(d Device) (floor float64, why string) {
	switch {
	case d.Persistent:
		return 0, "persistent memory"
	case d.Virtual:
		return 30, "a virtual disk backed by a host or a file"
	case d.Rotational:
		return 1000, "a rotating disk, which turns once in 4 ms at best"
	case d.Cache == "write back":
		return 100, "flash with a volatile cache, which takes longer to program"
	}
	return floorAny, "flash or a controller with a protected cache"
}

// floorAny is the lower bound for any device, in microseconds. The path through the kernel alone takes longer.
const floorAny = 5

func flushHonesty(f *Flush, fileSystem string, d *Devices) Check {
	const lie = "the flush may be a lie"
	const do = "look for a host cache (such as `cache=unsafe`), a controller cache without a battery, or a library " +
		"such as eatmydata; until then, expect a power cut to lose acknowledged messages"
	floor, why := float64(floorAny), "any device"
	for i, v := range d.List {
		if one, because := plausible(v); i == 0 || one < floor {
			floor, why = one, because
		}
	}
	switch {
	case len(d.List) == 0 && (fileSystem == "tmpfs" || fileSystem == "ramfs"): // a slow processor can exceed floorAny
		return fail("put the data directory on a disk", "no flush reaches a device, because %s is in memory", fileSystem)
	case f.P50 < floorAny && floor > 0:
		return fail(do, "%s: half of all flushes took less than %s, and no device answers within %s", lie,
			micros(f.P50), micros(floorAny))
	case f.P50 < floor:
		return warn(do, "%s: half of all flushes took less than %s, and for %s at least %s is plausible", lie, micros(f.P50),
			why, micros(floor))
	}
	return ok("p50 of %s is plausible for %s", micros(f.P50), why)
}

// Thresholds for slow flushes, in microseconds.
const (
	slowP50  = 30e3
	slowP99  = 100e3
	slowMax  = 1e6  // the store reports such a flush
	stallMax = 25e6 // the store gives the disk up
)

func flushSpeed(f *Flush) Check {
	found := fmt.Sprintf("%d writes of 4 KiB, each with its flush: p50 %s, p99 %s, max %s", f.Writes, micros(f.P50),
		micros(f.P99), micros(f.Max))
	switch {
	case f.Max >= stallMax || f.P50 >= slowMax:
		return fail("replace the disk: a node on it will give up leadership or exit",
			"%s; a flush of more than %s counts as failed", found, micros(stallMax))
	case f.P50 >= slowP50 || f.P99 >= slowP99 || f.Max >= slowMax:
		return warn("check for other writers (`iostat -x 1`) or use a faster disk: flushed acknowledgements wait for it",
			"%s; that is slow", found)
	}
	return ok("%s", found)
}

func preallocation(a *Allocate) Check {
	if !a.Kept {
		return warn("prefer ext4 or xfs: without preallocation a full disk is noticed later, and "+
			"flushes have more to write",
			"the file system does not reserve preallocated space (fallocate)")
	}
	return ok("preallocated space is reserved (fallocate)")
}

const (
	spaceLeast   = 256 << 20
	segmentBytes = 16 << 20
	redoBytes    = 64 << 20
	messageBytes = 1 << 30 // unless the node file says otherwise
)

// space judges the free space. newRedo says that the next start creates a redo file.
func space(s *Space, newRedo bool) Check {
	message := cmp.Or(s.MessageMax, messageBytes)
	need := message + uint64(s.GroupsThere+1)*segmentBytes
	parts := fmt.Sprintf("one message of %s and a segment for each queue", size(message))
	if newRedo {
		need += redoBytes
		parts = "the redo file, " + parts
	}
	found := fmt.Sprintf("%s of %s free", size(s.FreeBytes), size(s.Bytes))
	switch {
	case s.FreeBytes < spaceLeast:
		return fail("free space, or use a larger disk: when it is full, messages are refused",
			"%s; %s is the minimum", found, size(spaceLeast))
	case s.FreeBytes < need:
		return warn("free space, or set a smaller messageMax in the node file",
			"%s; %s need %s", found, parts, size(need))
	case s.FreeBytes < s.Bytes/10:
		return warn("free space, or use a larger disk", "%s; that is less than a tenth", found)
	}
	return ok("%s", found)
}

// inodesQueue is about how many files and directories one queue takes.
const inodesQueue = 8

func inodes(s *Space) Check {
	switch n := s.FreeInodes / inodesQueue; {
	case s.Inodes == 0:
		return ok("allocated on demand")
	case n < 100:
		return fail("remove small files, or recreate the file system with more inodes (`mkfs.ext4 -N`)",
			"%d of %d free: enough for %d queues", s.FreeInodes, s.Inodes, n)
	case n < 2000:
		return warn("make the file system with more inodes (`mkfs.ext4 -N`) if you expect thousands of queues",
			"%d of %d free: enough for about %d queues", s.FreeInodes, s.Inodes, n)
	}
	return ok("%d of %d free", s.FreeInodes, s.Inodes)
}
