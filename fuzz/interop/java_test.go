//go:build system

package interop

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"weida/fuzz/testbed"
)

// jars is a directory with the jars of a Java server. `.ci/install brokers` fills it from a pom.xml in testdata.
type jars string

// jarsOf returns the directory that an environment variable names.
func jarsOf(t *testing.T, variable string) jars {
	t.Helper()
	dir := os.Getenv(variable)
	if found, _ := filepath.Glob(filepath.Join(dir, "*.jar")); dir == "" || len(found) == 0 {
		t.Fatalf("%s is %q, which is not a directory with jars; .ci/install brokers sets it", variable, dir)
	}
	return jars(dir)
}

// java returns a command that runs a class or a source file with the jars. The process ends with the test binary.
// The options make the virtual machine start quickly. The long run measures rates, so it keeps the optimizing compiler.
func (j jars) java(ctx context.Context, args ...string) *exec.Cmd {
	options := []string{
		"-cp", filepath.Join(string(j), "*"), "-Xmx512m", "-XX:+UseSerialGC", "-XX:-UsePerfData",
		"-Djava.net.preferIPv4Stack=true",
	}
	if !long {
		options = append(options, "-XX:TieredStopAtLevel=1")
	}
	cmd := exec.CommandContext(ctx, "java", append(options, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// freePorts returns loopback ports for a server that cannot take a listening socket or choose its own port.
func freePorts(n int) (ports []string, err error) {
	free, err := testbed.FreePorts(n)
	for _, p := range free {
		ports = append(ports, strings.TrimPrefix(p.TCP, "127.0.0.1:"))
	}
	return ports, err
}
