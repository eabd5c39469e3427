package broker

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"weida/broker/endpoint"
	"weida/internal/host/mount"
)

func TestNodeRefusesDataInMemory(t *testing.T) {
	t.Setenv(mount.AllowVariable, "")
	dir, err := os.MkdirTemp(WatermarkDirDefault, "weida-test-") //nolint:usetesting // it must be on a tmpfs
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	c := Config{Dir: dir, Listen: "127.0.0.1:0", Trust: endpoint.NewTrust(nil)}
	if _, err := Open(c); err == nil || !strings.Contains(err.Error(), "allowVolatileData: true") {
		t.Fatalf("Open returns %v", err)
	}
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Errorf("the refused node has written %v", files)
	}
	var log strings.Builder
	c.AllowVolatileData = true
	c.Log = slog.New(slog.NewTextHandler(&log, nil))
	n, err := Open(c)
	if err == nil {
		err = n.Close()
	}
	if err != nil || !strings.Contains(log.String(), `level=WARN msg="allowVolatileData is set,`) {
		t.Errorf("the error is %v, and the log %s", err, &log)
	}
}
