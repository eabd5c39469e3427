// Package cgroup reads the memory limit of a process's control group, in versions 1 and 2.
package cgroup

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Root is where Linux mounts the hierarchies of control groups.
const Root = "/sys/fs/cgroup"

// MemoryLimit returns the smallest memory limit on the way from a control group to the root, or 0 if there is none.
// groups is the text of /proc/PID/cgroup, and root is where the hierarchies are mounted.
//
// A container without a cgroup namespace sees the host's path in groups, and its own group at the root. The way to the
// root covers that case too.
func MemoryLimit(root, groups string) (limit uint64) {
	for line := range strings.Lines(groups) {
		for _, file := range limitFiles(root, strings.TrimSpace(line)) {
			if n := readLimit(file); n > 0 && (limit == 0 || n < limit) {
				limit = n
			}
		}
	}
	return limit
}

// limitFiles returns the files that may hold a memory limit for one line of /proc/PID/cgroup.
func limitFiles(root, line string) (files []string) {
	fields := strings.SplitN(line, ":", 3)
	if len(fields) < 3 {
		return nil
	}
	var mounts, names []string
	switch id, controllers := fields[0], fields[1]; {
	case id == "0":
		mounts, names = []string{root, filepath.Join(root, "unified")}, []string{"memory.max", "memory.high"}
	case slices.Contains(strings.Split(controllers, ","), "memory"):
		mounts, names = []string{filepath.Join(root, controllers)}, []string{"memory.limit_in_bytes"}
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
	b, err := os.ReadFile(file)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil || n >= math.MaxInt64/2 {
		return 0
	}
	return n
}
