package cgroup

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestMemoryLimit(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"a/memory.max":                       "2147483648",
		"a/b/memory.max":                     "max",
		"a/high/memory.high":                 "1048576",
		"memory/x/memory.limit_in_bytes":     "1073741824",
		"memory/memory.limit_in_bytes":       "9223372036854771712",
		"cpu,memory/memory.limit_in_bytes":   "536870912",
		"unified/hybrid/service/memory.max":  "268435456",
		"unified/hybrid/service/memory.high": "max",
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name), []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for groups, want := range map[string]uint64{
		"0::/a/b\n":                        2 << 30,
		"0::/a/high\n":                     1 << 20,
		"0::/hybrid/service\n":             256 << 20,
		"0::/\n":                           0,
		"0::/c\n":                          0,
		"4:memory:/x/y\n":                  1 << 30,
		"4:memory:/\n":                     0,
		"4:cpu,memory:/path/on/the/host\n": 512 << 20,
		"3:cpu:/x\n4:memory:/x\n0::/a\n":   1 << 30,
		"nonsense":                         0,
		"":                                 0,
	} {
		if got := MemoryLimit(root, groups); got != want {
			t.Errorf("%q: %d, want %d", groups, got, want)
		}
	}
}

func TestCPUThrottling(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"pod/cpu.stat":           "usage_usec 7\nnr_periods 10\nnr_throttled 9\nthrottled_usec 720000\n",
		"pod/node/cpu.stat":      "usage_usec 7\nnr_periods 0\nnr_throttled 0\nthrottled_usec 0\n",
		"cpu,cpuacct/x/cpu.stat": "nr_periods 10\nnr_throttled 9\nthrottled_time 720000000\n",
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := Throttling{Periods: 10, ThrottledPeriods: 9, Time: 720 * time.Millisecond}
	for groups, file := range map[string]string{
		"0::/pod/node\n":                      "pod/cpu.stat",
		"4:memory:/x\n3:cpu,cpuacct:/x\n0::/": "cpu,cpuacct/x/cpu.stat",
	} {
		if got := CPUThrottling(root, groups); len(got) != 1 || got[filepath.Join(root, file)] != want {
			t.Errorf("%q: %v", groups, got)
		}
	}
	if got := CPUThrottling(root, "3:cpuset:/x\n0::/other\n"); len(got) > 0 {
		t.Errorf("without a limit: %v", got)
	}
}
