//go:build system

package frameworks

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// command builds an application if that is needed. It returns the arguments that run it, and its own variables.
type command func(*testing.T) (args, env []string)

// installed returns a path that .ci/install provides.
func installed(t *testing.T, variable string) string {
	path := os.Getenv(variable)
	if path == "" {
		t.Fatalf("%s is not set; .ci/install frameworks sets it", variable)
	}
	return path
}

func testdata(t *testing.T, name ...string) string {
	path, err := filepath.Abs(filepath.Join("testdata", filepath.Join(name...)))
	must(t, err)
	return path
}

func build(t *testing.T, args ...string) {
	if out, err := exec.CommandContext(bounded(t), args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", args[0], err, out)
	}
}

func script(interpreter, file string) command {
	return func(t *testing.T) ([]string, []string) { return []string{interpreter, testdata(t, file)}, nil }
}

func node(file string) command { return script("node", "node/"+file) }

func python(file string, env ...string) command {
	return func(t *testing.T) ([]string, []string) {
		return []string{installed(t, "WEIDA_FRAMEWORKS_PYTHON"), testdata(t, "python", file)},
			append([]string{"PYTHONPATH=" + testdata(t, "python"), "PYTHONDONTWRITEBYTECODE=1"}, env...)
	}
}

// jvm returns the command of a small Java process.
func jvm(classPath string) []string {
	return []string{
		"java", "-cp", classPath, "-Xmx256m", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-XX:TieredStopAtLevel=1",
	}
}

// jars returns the class path of the jars that a folder's pom.xml names.
func jars(t *testing.T, folder string) string {
	return filepath.Join(installed(t, "WEIDA_FRAMEWORKS_"+strings.ToUpper(folder)), "*")
}

// java compiles a folder together with the shared helpers. The package of its classes is apps.
func java(folder, class string) command {
	return func(t *testing.T) ([]string, []string) {
		sources, err := filepath.Glob(testdata(t, folder, "*.java"))
		must(t, err)
		classes := t.TempDir()
		path := jars(t, folder) + string(filepath.ListSeparator) + classes
		build(t, slices.Concat([]string{
			"javac", "-J-XX:TieredStopAtLevel=1", "-Xlint:all,-classfile,-path", "-Werror", "-proc:none", "-parameters",
			"-cp", path, "-d", classes, testdata(t, "java", "Checks.java"), testdata(t, "java", "Traffic.java"),
		}, sources)...)
		return append(jvm(path), "apps."+class), nil
	}
}

func perfTest(file string) command {
	return func(t *testing.T) ([]string, []string) {
		return append([]string{"bash", testdata(t, "perftest", file)}, jvm(jars(t, "perftest"))...), nil
	}
}

// watermill builds a program of the nested module.
func watermill(name string) command { return goProgram("watermill/" + name) }

func goProgram(folder string) command {
	return func(t *testing.T) ([]string, []string) {
		bin := filepath.Join(t.TempDir(), filepath.Base(folder))
		build(t, "go", "-C", testdata(t, folder), "build", "-buildvcs=false", "-o", bin, ".")
		return []string{bin}, nil
	}
}

// program is a running application.
type program struct {
	dir    string // its working directory, with the files stdout and stderr
	exited chan struct{}
	err    error // of the exit; valid once exited is closed
}

// launch starts an application, and kills it and its children when the test ends. Its environment has nothing of the
// caller's that could name another broker or a proxy.
func launch(t *testing.T, c command, url string) *program {
	args, env := c(t)
	p := &program{dir: t.TempDir(), exited: make(chan struct{})}
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + p.dir, "AMQP_URL=" + url}, env...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = p.dir, p.create(t, "stdout"), p.create(t, "stderr")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	go func() {
		defer close(p.exited)
		p.err = cmd.Wait()
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if no child is left
	}()
	t.Cleanup(func() { <-p.exited })
	return p
}

// create returns a file that several processes can write lines to.
func (p *program) create(t *testing.T, name string) *os.File {
	f, err := os.OpenFile(filepath.Join(p.dir, name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return f
}

func (p *program) read(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join(p.dir, name))
	must(t, err)
	return string(text)
}

// logOnFailure logs the end of the program's output if t fails.
func (p *program) logOnFailure(t *testing.T) {
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		for name, most := range map[string]int{"stdout": 2000, "stderr": 5000} {
			text := p.read(t, name)
			t.Logf("end of %s:\n%s", name, text[max(0, len(text)-most):])
		}
	})
}
