package cgroup

import (
	"strconv"
	"strings"
	"time"
)

// Throttling counts how a group's CPU limit has held it back since its creation.
type Throttling struct {
	Periods, ThrottledPeriods int64         // in which it has run, and in which it has used up its quota
	Time                      time.Duration // for which it has waited, summed over the processors
}

// CPUThrottling returns the counts of the groups that have had a CPU limit, by the path of their cpu.stat. Its
// arguments are those of MemoryLimit.
func CPUThrottling(root, groups string) map[string]Throttling {
	all, names := make(map[string]Throttling), []string{"cpu.stat"}
	for line := range strings.Lines(groups) {
		for _, file := range filesOf(root, line, "cpu", names, names) {
			if t := readThrottling(file); t.Periods > 0 {
				all[file] = t
			}
		}
	}
	return all
}

// readThrottling returns zero if the file is missing.
func readThrottling(file string) (t Throttling) {
	for line := range strings.Lines(read(file)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		n, err := strconv.ParseInt(value, 10, 64)
		switch {
		case err != nil:
		case key == "nr_periods":
			t.Periods = n
		case key == "nr_throttled":
			t.ThrottledPeriods = n
		case key == "throttled_time": // version 1
			t.Time = time.Duration(n)
		case key == "throttled_usec":
			t.Time = time.Duration(n) * time.Microsecond
		}
	}
	return t
}
