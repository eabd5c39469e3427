package kube

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Cluster is the Kubernetes of a test. Its methods are safe for concurrent use.
type Cluster struct{ dir string }

// Start starts a cluster that ends with the test. A failed test prints the pods, the events and the ends of the logs.
func Start(t testing.TB) *Cluster {
	t.Helper()
	c := &Cluster{dir: t.TempDir()}
	stop, err := Launch(c.dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.describe())
		}
		if err := stop(); err != nil {
			t.Errorf("the cluster did not end cleanly: %v\n%s", err, logTails(c.dir))
		}
	})
	return c
}

func (c *Cluster) describe() string {
	state, _ := c.Command("sh", "-c", `
		kubectl get pods,jobs,pvc,endpointslices -A -o wide --request-timeout 10s
		kubectl get events -A --sort-by .lastTimestamp --request-timeout 10s | tail -n 60`).CombinedOutput()
	return string(state) + logTails(c.dir)
}

// Command returns a command that runs inside the cluster's namespaces, with the resolver of a pod in the namespace
// default. Its PATH has kubectl, helm and ctr. It ends with the cluster at the latest.
//
// The program is a child of the command's process. Process.Kill ends both, and Signal delivers other signals.
func (c *Cluster) Command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(c.dir, "enter"), append([]string{name}, args...)...)
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

// Signal sends a signal to the program of a Command. The program must be running.
func Signal(cmd *exec.Cmd, signal syscall.Signal) error {
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", cmd.Process.Pid))
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(children)))
	if err != nil {
		return fmt.Errorf("the program of %v does not run", cmd.Args)
	}
	return syscall.Kill(pid, signal)
}

// Try runs a Command with the given standard input, and returns its standard output. An error includes both outputs.
func (c *Cluster) Try(stdin, name string, args ...string) (string, error) {
	var stdout, stderr strings.Builder
	cmd := c.Command(name, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s %s: %w\n%s%s", name, strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

// Run is Try, but an error fails the test.
func (c *Cluster) Run(t testing.TB, stdin, name string, args ...string) string {
	t.Helper()
	out, err := c.Try(stdin, name, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Kubectl runs kubectl and returns its standard output. An error fails the test.
func (c *Cluster) Kubectl(t testing.TB, args ...string) string {
	t.Helper()
	return c.Run(t, "", "kubectl", args...)
}

// Helm runs helm and returns its standard output. An error fails the test.
func (c *Cluster) Helm(t testing.TB, args ...string) string {
	t.Helper()
	return c.Run(t, "", "helm", args...)
}

// LoadImage loads an OCI archive under its own name, and under further names such as localhost/weida:next.
func (c *Cluster) LoadImage(t testing.TB, archive string, names ...string) {
	t.Helper()
	cmd := exec.Command(filepath.Join(c.dir, "load-image"), append([]string{archive}, names...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("loading %s: %v\n%s", archive, err, out)
	}
}

// ClaimDir returns the directory of a bound PersistentVolumeClaim, as a path of the machine.
func (c *Cluster) ClaimDir(t testing.TB, namespace, claim string) string {
	t.Helper()
	volume := c.Kubectl(t, "get", "pvc", claim, "-n", namespace, "-o", "jsonpath={.spec.volumeName}")
	if volume == "" {
		t.Fatalf("the claim %s has no volume", claim)
	}
	return filepath.Join(c.dir, "var/lib/volumes", volume)
}
