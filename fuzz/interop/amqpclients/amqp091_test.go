//go:build system

package amqpclients

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// amqp091Least is how many of amqp091-go's broker tests must pass.
const amqp091Least = 73

// exception is a test of amqp091-go that does not pass.
type exception struct {
	reason string
	output string // a part of what the test prints, which shows that it has this reason
}

const memoryAlarmTest = "TestConnection_Close_WhenMemoryAlarmIsActive"

var needsRabbitmqctl = exception{"it needs rabbitmqctl to set a memory alarm", "rabbitmqctl not found"}

var (
	rabbitExceptions = map[string]exception{memoryAlarmTest: needsRabbitmqctl}
	weidaExceptions  = rabbitExceptions
)

// checkAMQP091Suite runs amqp091-go's own broker tests, at the version in go.mod. Exactly the exceptions must not pass.
// Each test has a process of its own, because some panic when they fail.
func checkAMQP091Suite(t *testing.T, url string, exceptions map[string]exception) {
	bin, names := buildAMQP091Suite(t)
	for name := range exceptions {
		if !slices.Contains(names, name) {
			t.Errorf("the exception %s is not a test of the suite", name)
		}
	}
	passed := 0
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			// One test opens and closes 80,000 channels, which takes minutes on a busy machine.
			out, err := program(t.Context(), []string{"AMQP_URL=" + url}, bin, "-test.v", "-test.timeout=10m",
				"-test.run=^"+name+"$").CombinedOutput()
			// The exit status also says whether the test has left goroutines behind, which is no fault of a broker.
			ok := bytes.Contains(out, []byte("--- PASS: "+name+" "))
			if ok {
				passed++
			}
			e, listed := exceptions[name]
			switch {
			case ok && listed:
				t.Errorf("it passes, but is listed as an exception: %s", e.reason)
			case listed && bytes.Contains(out, []byte(e.output)):
				t.Logf("it does not pass: %s", e.reason)
			case !ok:
				t.Errorf("%v\n%.4000s", err, out)
			}
		})
	}
	t.Logf("%d of %d tests passed", passed, len(names))
	if least := len(names) - len(exceptions); least < amqp091Least {
		t.Errorf("the exceptions leave %d tests, and at least %d must pass", least, amqp091Least)
	}
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(t \*testing\.T\)`)

// buildAMQP091Suite compiles a copy of amqp091-go's tests, and returns the names of those that take their broker from
// AMQP_URL. The tests of the other files need no broker, or use fixed ports.
//
// Three tests return at once unless the server's product is RabbitMQ. In the copy they run on any product.
func buildAMQP091Suite(t *testing.T) (bin string, names []string) {
	const module = "github.com/rabbitmq/amqp091-go"
	source, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	must(t, err)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(strings.TrimSpace(string(source)))))
	for _, file := range []string{"integration_test.go", "connection_test.go"} {
		path := filepath.Join(dir, file)
		text, err := os.ReadFile(path)
		must(t, err)
		must(t, os.WriteFile(path, bytes.ReplaceAll(text, []byte(`== "RabbitMQ"`), []byte(`!= ""`)), 0o600))
		for _, match := range testFunction.FindAllSubmatch(text, -1) {
			names = append(names, string(match[1]))
		}
	}
	bin = filepath.Join(dir, "suite.test")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-tags", "integration", "-o", bin)
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the tests of %s: %v\n%s", module, err, out)
	}
	return bin, names
}
