//go:build full

package guest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// guestVariable is set for the test binary that runs as the guest's init.
const guestVariable = "WEIDA_IN_GUEST"

func inGuest() bool { return os.Getenv(guestVariable) != "" && os.Getpid() == 1 }

func TestMain(m *testing.M) {
	m.Run()
	if inGuest() {
		_ = unix.IoctlSetInt(1, unix.TCSBRK, 1) // waits until the console has sent the output
		_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
	}
}

// startGuest mounts the kernel's file systems and loads the drivers.
func startGuest(t *testing.T) {
	mount(t, "proc", "/proc", "proc", "")
	mount(t, "sysfs", "/sys", "sysfs", "")
	mount(t, "devtmpfs", "/dev", "devtmpfs", "")
	drivers, err := filepath.Glob("/driver-*")
	must(t, err)
	for _, name := range drivers {
		// A driver can be listed twice, or be for another processor.
		if err := loadModule(name, ""); !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENODEV) {
			must(t, err)
		}
	}
}

func mount(t *testing.T, source, dir, kind, options string) {
	must(t, os.MkdirAll(dir, 0o700))
	if err := unix.Mount(source, dir, kind, 0, options); err != nil {
		t.Fatalf("mount %s on %s: %v", source, dir, err)
	}
}

func loadModule(name, parameters string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	flags := 0
	if !strings.HasSuffix(name, ".ko") {
		flags = unix.MODULE_INIT_COMPRESSED_FILE
	}
	return unix.FinitModule(int(f.Fd()), parameters, flags)
}

// mounted is a disk in the guest.
type mounted struct {
	disk
	device string // such as vda
	dir    string
}

func deviceName(i int) string { return "vd" + string(rune('a'+i)) }

func mountDisk(t *testing.T, i int) mounted {
	m := mounted{disk: disks[i], device: deviceName(i), dir: "/" + disks[i].name}
	mount(t, "/dev/"+m.device, m.dir, m.kind, m.mount)
	if m.overlay {
		for _, name := range []string{"lower", "upper", "work"} {
			must(t, os.Mkdir(filepath.Join(m.dir, name), 0o700))
		}
		options := fmt.Sprintf("lowerdir=%[1]s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", m.dir)
		m.dir += "/merged"
		mount(t, "overlay", m.dir, "overlay", options)
	}
	return m
}

// flushes returns the number of cache flushes that the device has completed during do.
func (m mounted) flushes(t *testing.T, do func()) int {
	total := func() int {
		stat, err := os.ReadFile("/sys/block/" + m.device + "/stat")
		must(t, err)
		n, err := strconv.Atoi(strings.Fields(string(stat))[15])
		must(t, err)
		return n
	}
	before := total()
	do()
	return total() - before
}

// age lets other writers make a number of commits on every journal. That takes two seconds here, and at least hours on
// a real machine.
func age(t *testing.T, commits uint32) {
	journals, err := filepath.Glob("/proc/fs/jbd2/*/info")
	must(t, err)
	for _, info := range journals {
		must(t, loadModule("/agejournal.ko", fmt.Sprintf("info=%s commits=%d", info, commits)))
		must(t, unix.DeleteModule("agejournal", 0))
	}
	if commits > 0 {
		time.Sleep(time.Minute + time.Second) // a node renews an id after a minute, and no journal ages faster
	}
}
