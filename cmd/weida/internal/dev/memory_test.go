package dev

import (
	"testing"

	"weida/cmd/weida/internal/nodefile"
)

func TestMemoryStaysInTheNodeFileUntilItIsRemoved(t *testing.T) {
	config := nodeConfig(t.TempDir(), 1)
	if err := nodefile.Write(config, nodefile.File{Name: "n1"}); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		flag *int64
		want int64
	}{{new(int64(512 << 20)), 512 << 20}, {nil, 512 << 20}, {new(int64), 0}} {
		var f nodefile.File
		if _, err := (Settings{Memory: step.flag}).write(config, 0); err != nil {
			t.Fatal(err)
		}
		if err := nodefile.Read(config, &f); err != nil || f.Memory != step.want || f.Name != "n1" {
			t.Errorf("step %d: got %+v, %v", i, f, err)
		}
	}
}
