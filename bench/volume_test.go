package main

import (
	"strings"
	"testing"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/drivers"
	"weida/bench/internal/runner"
	"weida/bench/internal/traffic"
	"weida/bench/internal/volume"
)

func TestVolumeFiguresAreThoseOfOneNode(t *testing.T) {
	run := volume.Run{
		SteadyResult: traffic.SteadyResult{Messages: 100, P50: time.Millisecond, P99: time.Second},
		Cost:         cluster.Cost{Device: runner.DeviceCounts{Requests: 600, Bytes: 1200 << 10}}, Terms: 2,
	}
	row := volume.Summarize("quiet", drivers.WeidaName, []volume.Run{run, run})
	if row.Requests.Median != 2 || row.KiB.Median != 4 || row.P99.Median != 1000 || *row.Terms != 4 {
		t.Errorf("the row is %+v", row)
	}
}

func TestVolumeFlagsAreChecked(t *testing.T) {
	for args, want := range map[string]string{
		"--volume-fs btrfs":                     "want ext4 or xfs",
		"--volume-requests -1":                  "must not be negative",
		"--volume-requests 0 --volume-mount ro": "has no effect",
		"--workloads none":                      "want some of",
		"--rival nats":                          "want rabbitmq",
	} {
		if _, err := execute(t, new(volume.Bench), args); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}
