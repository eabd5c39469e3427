package broker

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestUnusableWatermarkDirIsNamed(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	c := Config{WatermarkDir: "missing/OFF", Log: slog.New(slog.NewTextHandler(&out, nil))}
	c.watermarks()
	if got := out.String(); !strings.Contains(got, "watermarkDir=missing/OFF") || !strings.Contains(got, "write off") {
		t.Errorf("the log says %q", got)
	}
}
