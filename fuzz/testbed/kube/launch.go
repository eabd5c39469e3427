package kube

import (
	"bufio"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// Variable is the environment variable that names the prefix of the cluster's programs.
const Variable = "WEIDA_KUBERNETES"

//go:embed files
var files embed.FS

// Launch starts a cluster in an empty or new directory, and returns when it can run pods. The directory then has the
// scripts enter and load-image, and the logs in var/log. The function stop ends the cluster and keeps the directory.
func Launch(dir string) (stop func() error, err error) {
	prefix := os.Getenv(Variable)
	if prefix == "" {
		return nil, fmt.Errorf(`%s is not set; run eval "$(.ci/install kubernetes)"`, Variable)
	}
	if err := writeFiles(dir, prefix); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(dir, "var/log/start.log"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // only the script writes to it

	cmd := exec.Command("./supervise")
	cmd.Dir, cmd.Stderr = dir, log
	cmd.Env = []string{Variable + "=" + prefix, "PATH=" + prefix + "/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	// The script must outlive a signal to the caller's process group, because it removes the cgroups.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	stop = func() error { return errors.Join(stdin.Close(), cmd.Wait()) }
	if line, _ := bufio.NewReader(stdout).ReadString('\n'); line != "ready\n" {
		return nil, errors.Join(stop(), fmt.Errorf("the cluster did not start\n%s", logTails(dir)))
	}
	return stop, nil
}

func writeFiles(dir, prefix string) error {
	if entries, _ := os.ReadDir(dir); len(entries) > 0 {
		return fmt.Errorf("the directory %s is not empty", dir)
	}
	root, err := fs.Sub(files, "files")
	if err != nil {
		return err
	}
	if err := os.CopyFS(dir, root); err != nil {
		return err
	}
	for _, script := range []string{"supervise", "isolate", "start", "enter", "load-image"} {
		if err := os.Chmod(filepath.Join(dir, script), 0o755); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Join(dir, "var/log"), 0o755); err != nil {
		return err
	}
	return os.Symlink(filepath.Join(prefix, "bin"), filepath.Join(dir, "bin"))
}

// logTails returns the last lines that the cluster's programs and containers have logged.
func logTails(dir string) string {
	var tails strings.Builder
	for _, logs := range []struct {
		pattern string
		lines   int
	}{{"*.log", 8}, {"pods/*/*/*.log", 30}} {
		paths, _ := filepath.Glob(filepath.Join(dir, "var/log", logs.pattern))
		for _, path := range paths {
			text, _ := os.ReadFile(path) // the kubelet may have removed the file
			lines := strings.Split(strings.TrimSpace(string(text)), "\n")
			lines = lines[max(0, len(lines)-logs.lines):]
			fmt.Fprintf(&tails, "== %s\n%s\n", strings.TrimPrefix(path, dir), strings.Join(lines, "\n"))
		}
	}
	return tails.String()
}
