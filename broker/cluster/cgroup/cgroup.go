// Package cgroup reads the memory limit and the throttling of a process's control group, in versions 1 and 2.
package cgroup

import (
	"errors"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"weida/fsync"
)

// Root is where Linux mounts the hierarchies of control groups.
const Root = "/sys/fs/cgroup"

// Own returns the text of this process's /proc/PID/cgroup, or "".
func Own() string { return read("/proc/self/cgroup") }

// MemoryLimit returns the smallest memory limit on the way from a control group to the root, or 0 if there is none.
// groups is the text of /proc/PID/cgroup, and root is where the hierarchies are mounted.
//
// A container without a cgroup namespace sees the host's path in groups, and its own group at the root. The way to the
// root covers that case too.
func MemoryLimit(root, groups string) (limit uint64) {
	version1, version2 := []string{"memory.limit_in_bytes"}, []string{"memory.max", "memory.high"}
	for line := range strings.Lines(groups) {
		for _, file := range filesOf(root, line, "memory", version1, version2) {
			if n := readLimit(file); n > 0 && (limit == 0 || n < limit) {
				limit = n
			}
		}
	}
	return limit
}

// filesOf returns the paths of a controller's files for one line of /proc/PID/cgroup, from that group up to the root.
// The files have other names in each version.
func filesOf(root, line, controller string, version1, version2 []string) (files []string) {
	fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
	if len(fields) < 3 {
		return nil
	}
	var mounts, names []string
	switch id, controllers := fields[0], fields[1]; {
	case id == "0":
		mounts, names = []string{root, filepath.Join(root, "unified")}, version2
	case slices.Contains(strings.Split(controllers, ","), controller):
		mounts, names = []string{filepath.Join(root, controllers)}, version1
	}
	for group := filepath.Clean("/" + fields[2]); ; group = filepath.Dir(group) {
		for _, mount := range mounts {
			for _, name := range names {
				files = append(files, filepath.Join(mount, group, name))
			}
		}
		if group == "/" {
			return files
		}
	}
}

// readLimit returns 0 if the file is missing or sets no limit. Version 2 then says "max", and version 1 a number
// close to the largest int64.
func readLimit(file string) uint64 {
	n, err := strconv.ParseUint(strings.TrimSpace(read(file)), 10, 64)
	if err != nil || n >= math.MaxInt64/2 {
		return 0
	}
	return n
}

// read returns the text of a small file of the kernel, or "" if it cannot be read. Such a file does not tell its size.
func read(file string) string {
	f, err := fsync.OS().Open(file, fsync.ReadOnly)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }() // read only
	b := make([]byte, 16<<10)
	n, err := f.ReadAt(b, 0)
	if !errors.Is(err, io.EOF) {
		return ""
	}
	return string(b[:n])
}
