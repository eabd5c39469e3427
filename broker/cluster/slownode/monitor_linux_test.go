package slownode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
)

const childVariable = "WEIDA_THROTTLED_CHILD"

// A busy process that may run for 20 ms of each 100 ms finds that it is slow.
func TestCPULimitIsNoticed(t *testing.T) {
	tier.Long(t, tier.Root)
	if os.Getenv(childVariable) != "" {
		awaitPauses(t)
		return
	}
	group := limitedGroup(t)
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestCPULimitIsNoticed$")
	child.Env, child.Stdout = append(os.Environ(), childVariable+"=1"), t.Output()
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	err := os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(strconv.Itoa(child.Process.Pid)), 0o600)
	if err := errors.Join(err, child.Wait()); err != nil {
		t.Fatal(err)
	}
}

// limitedGroup creates a control group with that limit, in version 1 or 2.
func limitedGroup(t *testing.T) string {
	for _, v := range []struct{ mount, file, limit string }{
		{"/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", "20000"},
		{"/sys/fs/cgroup", "cpu.max", "20000 100000"},
	} {
		group := filepath.Join(v.mount, fmt.Sprint("weida-test-", os.Getpid()))
		if os.Mkdir(group, 0o700) != nil {
			continue
		}
		t.Cleanup(func() {
			if err := os.Remove(group); err != nil {
				t.Error(err)
			}
		})
		if _, err := os.Stat(filepath.Join(group, v.file)); err == nil {
			if err := os.WriteFile(filepath.Join(group, v.file), []byte(v.limit), 0o600); err != nil {
				t.Fatal(err)
			}
			return group
		}
	}
	t.Skip("the test needs a writable hierarchy of control groups with the cpu controller")
	return ""
}

func awaitPauses(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() {
		for ctx.Err() == nil { // uses up the quota
			continue
		}
	}()
	m := Monitor{
		Self:     1,
		Links:    func() map[uint64]Packets { return map[uint64]Packets{2: {}, 3: {}} },
		Exchange: func(context.Context, uint64, Report) (Report, error) { return Report{}, nil },
		Changed:  func(Sign) { cancel() },
	}
	if m.Run(ctx); m.Sign() != Pauses {
		t.Errorf("the sign is %q", m.Sign())
	}
}
