package mount_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
	"weida/internal/host/mount"
)

func TestVolatileAtFollowsTheWrites(t *testing.T) {
	tier.System(t, tier.Root)
	if why := mount.VolatileAt(os.TempDir()); why != "" {
		t.Skip(why)
	}
	dir := t.TempDir()
	run := func(script string) {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	const loop = "truncate -s 8M $1; mkfs.ext4 -q $1; mount -o loop $1 $0"
	const overlay = `mkdir "$1/up per" $1/work
		mount -t overlay -o "lowerdir=$PWD/lower,upperdir=$PWD/$1/up per,workdir=$PWD/$1/work" overlay $0`
	run("mkdir lower disk")
	for _, c := range []struct{ point, script, on, want string }{
		{"memory", `mount -t tmpfs "" $0`, "", "memory is a tmpfs"},
		{"overlay", overlay, "memory", "memory/up per, and "},
		{"loop", loop, "memory/image", "memory is a tmpfs"},
		{"deleted", loop + "; rm $1", "memory/gone", "memory is a tmpfs"},
		{"nested", overlay, "loop", "memory is a tmpfs"},
		{"durable", loop, "disk/image", ""},
		{"durable-overlay", overlay, "durable", ""},
	} {
		run(strings.NewReplacer("$0", c.point, "$1", c.on).Replace("mkdir $0; " + c.script))
		t.Cleanup(func() { run("umount " + c.point) })
		got := mount.VolatileAt(filepath.Join(dir, c.point, "data"))
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q in it", c.point, got, c.want)
		}
	}
}
