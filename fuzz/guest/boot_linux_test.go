//go:build full

package guest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
)

// disk is one file system of the guest.
type disk struct {
	name    string
	kind    string // ext4 or xfs
	mkfs    string // options
	mount   string // options
	overlay bool   // the files are written through overlayfs
	extra   int    // flushes that one Sync may add to those of fdatasync
}

func (d disk) externalJournal() bool { return strings.HasPrefix(d.mount, "journal_path") }

// disks are the guest's devices from vda on. The external journal is on the device after them.
var disks = []disk{
	{name: "ext4", kind: "ext4"},
	{name: "writeback", kind: "ext4", mount: "data=writeback,lazytime"},
	{name: "journaled-data", kind: "ext4", mount: "data=journal"},
	{name: "no-extents", kind: "ext4", mkfs: "-O ^extent,^64bit", extra: 1},
	{name: "no-journal", kind: "ext4", mkfs: "-O ^has_journal", extra: 2},
	{name: "external-journal", kind: "ext4", mount: "journal_path=/dev/vdj", extra: 1},
	{name: "overlay", kind: "ext4", overlay: true},
	{name: "xfs", kind: "xfs"},
	{name: "fast-commit", kind: "ext4", mkfs: "-O fast_commit", extra: 1}, // last: a wrapped id crashes the kernel
}

// TestFlushesReachTheDisk runs TestInGuest in a guest.
func TestFlushesReachTheDisk(t *testing.T) {
	tier.Long(t, tier.Root)
	root := os.Getenv("WEIDA_KERNEL")
	if root == "" {
		t.Skip("needs WEIDA_KERNEL, QEMU and root; run .ci/install guest")
	}
	images, err := filepath.Glob(filepath.Join(root, "boot", "vmlinuz-*"))
	if err != nil || len(images) != 1 {
		t.Fatalf("%s must hold one kernel, and holds %v (%v)", root, images, err)
	}
	release := strings.TrimPrefix(filepath.Base(images[0]), "vmlinuz-")
	args := []string{
		"-accel", "tcg", "-smp", "1", "-m", "1024", "-nographic", "-vga", "none", "-nic", "none", "-no-reboot",
		"-kernel", images[0], "-initrd", makeInitrd(t, root, release),
		"-append", "console=ttyS0 quiet oops=panic panic=-1 " + guestVariable + "=1 -- -test.v -test.run=^TestInGuest$",
	}
	for _, image := range makeDisks(t) {
		// With cache=unsafe the guest sees a write cache, and the host does not flush.
		args = append(args, "-drive", "format=raw,if=virtio,cache=unsafe,file="+image)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "qemu-system-x86_64", args...).CombinedOutput()
	_, console, booted := bytes.Cut(bytes.ReplaceAll(out, []byte("\r"), nil), []byte("=== RUN"))
	if !booted {
		t.Fatalf("the guest did not start (%v):\n%q", err, out)
	}
	t.Logf("Linux %s:\n=== RUN%s", release, console)
	if err != nil || !bytes.Contains(console, []byte("--- PASS: TestInGuest (")) {
		t.Errorf("the test in the guest failed (QEMU: %v)", err)
	}
}

// makeInitrd returns an archive with this package's tests as init, the drivers in the order of loading, and the module
// that ages a journal.
func makeInitrd(t *testing.T, root, release string) string {
	dir := t.TempDir()
	run(t, "env", "CGO_ENABLED=0", "GOARCH=amd64", "go", "test", "-c", "-o", filepath.Join(dir, "init"))

	run(t, "depmod", "-b", root, release)
	drivers := run(t, "modprobe", "-d", root, "-S", release, "--show-depends", "-a",
		"virtio_pci", "virtio_blk", "crc32c_generic", "ext4", "xfs", "overlay")
	for i, line := range strings.Split(drivers, "\n") {
		if words := strings.Fields(line); len(words) > 1 && words[0] == "insmod" {
			run(t, "cp", words[1], filepath.Join(dir, fmt.Sprintf("driver-%02d-%s", i, filepath.Base(words[1]))))
		}
	}

	build := t.TempDir()
	run(t, "cp", "testdata/agejournal.c", build)
	must(t, os.WriteFile(filepath.Join(build, "Kbuild"), []byte("obj-m += agejournal.o\n"), 0o600))
	run(t, "make", "-s", "-C", filepath.Join(root, "usr/src/linux-headers-"+release), "M="+build,
		"CONFIG_DEBUG_INFO_BTF_MODULES=", "modules") // type information would need pahole
	run(t, "cp", filepath.Join(build, "agejournal.ko"), dir)

	initrd := filepath.Join(build, "initrd")
	run(t, "sh", "-c", `cd "$1" && find . | cpio --quiet -o -H newc >"$2"`, "sh", dir, initrd)
	return initrd
}

// makeDisks returns the images of disks, and then that of the external journal.
func makeDisks(t *testing.T) (images []string) {
	dir := t.TempDir()
	journal := filepath.Join(dir, "journal")
	run(t, "truncate", "-s", "32M", journal)
	// mkfs.ext4 attaches only a block device as a journal.
	loop := strings.TrimSpace(run(t, "losetup", "--find", "--show", journal))
	defer run(t, "losetup", "--detach", loop)
	run(t, "mkfs.ext4", "-q", "-b", "4096", "-O", "journal_dev", loop)
	for _, d := range disks {
		image := filepath.Join(dir, d.name)
		run(t, "truncate", "-s", "512M", image)
		args := strings.Fields("-q " + d.mkfs)
		if d.kind == "ext4" { // lazy initialization would write and flush in the background
			args = append(args, "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0")
		}
		if d.externalJournal() {
			args = append(args, "-J", "device="+loop)
		}
		run(t, "mkfs."+d.kind, append(args, image)...)
		images = append(images, image)
	}
	return append(images, journal)
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
