package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"weida/fuzz/testbed/tier"
	"weida/internal/host/mount"
	"weida/raftstore"
	"weida/wal"
)

// hangTimeout only catches hangs. All scripts together can take long on a slow machine.
const hangTimeout = 9 * time.Minute

func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "4"); err != nil { // scripts wait more than they work
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	_ = os.Setenv(mount.AllowVariable, "true") // the temporary directory may be in memory
	testscript.Main(m, map[string]func(){"weida": func() {
		switchOff(os.Getenv("WEIDA_SWITCH_OFF"))
		main()
	}})
}

// switchOff disables rules (wal.RULE, raftstore.RULE), so that suites that run this binary can prove that they detect
// faults.
func switchOff(rules string) {
	for _, rule := range strings.Fields(rules) {
		if name, ok := strings.CutPrefix(rule, "wal."); ok {
			wal.SwitchOff(name)
		} else {
			raftstore.SwitchOff(strings.TrimPrefix(rule, "raftstore."))
		}
	}
}

// TestScripts plays the command line against real nodes. Beside testscript's own commands there are
//
//	node dev|serve ARGS    start a node and wait until it is ready
//	node stop              Ctrl-C, and it has to end with status 0
//	node kill              kill -9
//	said                   what the node printed becomes stdout
//	status N COMMAND ARGS  run a command, which has to end with status N
//	copied WORD            run the command that the node printed after the label WORD
//	fake broker            start a broker that ends a publish as the body says, in scripted.yaml
//	kafka USER PASS FILE   start a fake Kafka broker, and put its address in place of $KAFKA in the file
//	seen FILE PATTERN      wait until the file, which something in the background writes, has a line like that
//	until COMMAND ARGS     run a command again and again until it ends with status 0
//	complete ARGS          run `weida __complete` until it offers a name; on a slow machine its request times out
//	ended FILE             wait until the process whose id is in the file is no more
//	fake [asked]           start a map with an admin address, in fake.yaml; asked prints its requests
//
// and the condition [disk]: the script's directory is on a disk, and not in memory or on a container's layer.
func TestScripts(t *testing.T) {
	tier.System(t)
	t.Parallel()
	if signal.Ignored(syscall.SIGHUP) {
		// Under nohup the scripts would ignore it too. A signal that has a handler gets its default action in a child.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	testscript.Run(t, testscript.Params{
		Dir:      "testdata/script",
		Deadline: time.Now().Add(hangTimeout),
		Condition: func(cond string) (bool, error) {
			if cond != "disk" {
				return false, fmt.Errorf("there is no condition %q", cond)
			}
			return onDisk(os.TempDir())
		},
		Setup: func(e *testscript.Env) error {
			e.Setenv(mount.AllowVariable, "true")
			n := stoppedNode(t, e.WorkDir)
			n.Wrapper = append([]string{"env", "-i"}, e.Vars...)
			e.Values[nodeKey{}] = n
			e.Values[fakeKey{}] = &fakeHolder{}
			e.Defer(func() { _ = n.kill() }) // whatever it ended with: the script is over
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"node": cmdNode, "said": cmdSaid, "status": cmdStatus, "copied": cmdCopied, "complete": cmdComplete,
			"fake": cmdFake, "seen": cmdSeen, "ended": cmdEnded, "until": cmdUntil, "kafka": cmdKafka,
			"declare": cmdDeclare,
		},
	})
}

// onDisk says whether a directory is on a file system that the doctor has nothing against.
func onDisk(dir string) (bool, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return st.Type == unix.EXT4_SUPER_MAGIC || st.Type == unix.XFS_SUPER_MAGIC || st.Type == unix.BTRFS_SUPER_MAGIC, err
}

type nodeKey struct{}

func cmdNode(ts *testscript.TestScript, neg bool, args []string) {
	n, ok := ts.Value(nodeKey{}).(*node)
	if !ok || neg || len(args) == 0 {
		ts.Fatalf("usage: node dev|serve|stop|kill [ARGS]")
	}
	switch args[0] {
	case "stop":
		ts.Check(n.stop())
	case "kill":
		ts.Check(n.kill())
	default:
		if args[0] == "dev" && !slices.Contains(args, "--nodes") { // most of what is tested needs no more
			args = append(args, "--nodes", "1")
		}
		n.Wrapper = append(n.Wrapper, "WEIDA_CONTEXT="+ts.Getenv("WEIDA_CONTEXT")) // of the same names the last counts
		ts.Check(n.start(args...))
	}
}

func cmdSaid(ts *testscript.TestScript, _ bool, _ []string) {
	n, _ := ts.Value(nodeKey{}).(*node)
	fmt.Fprint(ts.Stdout(), n.Stdout())
}

func cmdStatus(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: status N COMMAND [ARGS]")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	var exit *exec.ExitError
	got := 0
	if errors.As(err, &exit) {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("status %d, want %d", got, want)
	}
}

func cmdCopied(ts *testscript.TestScript, _ bool, args []string) {
	n, _ := ts.Value(nodeKey{}).(*node)
	for line := range strings.Lines(n.Stdout()) {
		if command, ok := strings.CutPrefix(line, args[0]+" "); ok {
			ts.Check(ts.Exec("sh", "-c", strings.TrimSpace(command)))
			return
		}
	}
	ts.Fatalf("the node offered nothing for %q:\n%s", args[0], n.Stdout())
}

func cmdSeen(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: seen FILE PATTERN")
	}
	want, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	for start := time.Now(); time.Since(start) < hangTimeout; time.Sleep(10 * time.Millisecond) {
		if b, err := os.ReadFile(ts.MkAbs(args[0])); err == nil && want.Match(b) {
			return
		}
	}
	ts.Fatalf("%s never came to hold %q:\n%s", args[0], args[1], ts.ReadFile(args[0]))
}

func cmdUntil(ts *testscript.TestScript, _ bool, args []string) {
	var err error
	for start := time.Now(); time.Since(start) < hangTimeout; time.Sleep(50 * time.Millisecond) {
		if err = ts.Exec(args[0], args[1:]...); err == nil {
			return
		}
	}
	ts.Fatalf("%s: %v", strings.Join(args, " "), err)
}

func cmdComplete(ts *testscript.TestScript, _ bool, args []string) {
	for start := time.Now(); time.Since(start) < time.Minute; {
		ts.Check(ts.Exec("weida", append([]string{"__complete"}, args...)...))
		if !strings.HasPrefix(ts.ReadFile("stdout"), ":") {
			return
		}
	}
	ts.Fatalf("no name was offered")
}

func cmdEnded(ts *testscript.TestScript, _ bool, args []string) {
	pid, err := strconv.Atoi(strings.TrimSpace(ts.ReadFile(args[0])))
	ts.Check(err)
	for start := time.Now(); time.Since(start) < hangTimeout; time.Sleep(10 * time.Millisecond) {
		if errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			return
		}
	}
	ts.Fatalf("process %d goes on", pid)
}
