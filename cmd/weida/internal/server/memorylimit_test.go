package server

import (
	"runtime"
	"testing"
)

func TestLowerLimitIgnoresAMissingOne(t *testing.T) {
	for limits, want := range map[[2]uint64]uint64{{0, 0}: 0, {3, 0}: 3, {0, 3}: 3, {2, 3}: 2, {3, 2}: 2} {
		if got := lowerLimit(limits[0], limits[1]); got != want {
			t.Errorf("%v: got %d, want %d", limits, got, want)
		}
	}
}

func TestMachineMemoryIsKnownOnLinux(t *testing.T) {
	if got := machineMemory(); runtime.GOOS == "linux" && got < 64<<20 {
		t.Errorf("got %d bytes", got)
	}
}
