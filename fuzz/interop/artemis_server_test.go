//go:build system

package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"
)

// artemis is an Apache Artemis broker in its own process, with the settings of testdata/artemis/broker.xml. It keeps
// its ports and its journal across restarts. Its destinations are durable anycast queues.
type artemis struct {
	amqpClient
	extra []string // HOST:PORT of the further acceptors

	jars    jars
	dir     string
	process *exec.Cmd
	exited  chan struct{} // closed when process has exited
}

// artemisLogin lets in a user with a password, or with a client certificate.
const artemisLogin = `activemq {
  org.apache.activemq.artemis.spi.core.security.jaas.PropertiesLoginModule sufficient
    org.apache.activemq.jaas.properties.user="users" org.apache.activemq.jaas.properties.role="roles";
  org.apache.activemq.artemis.spi.core.security.jaas.TextFileCertificateLoginModule sufficient
    org.apache.activemq.jaas.textfiledn.user="subjects" org.apache.activemq.jaas.textfiledn.role="roles";
};
`

func artemisClasses() string { return filepath.Join(sharedDir, "artemis") }

// compileArtemisMain compiles Broker.java once.
var compileArtemisMain = sync.OnceValue(func() error {
	output, err := exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-Xlint:all", "-Werror", "-proc:none",
		"-cp", os.Getenv("WEIDA_ARTEMIS")+"/*", "-d", artemisClasses(), "testdata/artemis/Broker.java").CombinedOutput()
	if err != nil {
		return fmt.Errorf("javac: %w: %s", err, output)
	}
	return nil
})

// startArtemis starts a broker that ends with the test. Each of acceptors has the parameters of a further acceptor.
// Beside the usual account, it has the users sender and consumer, who have that one permission on least.#.
func startArtemis(t *testing.T, acceptors ...string) *artemis {
	t.Helper()
	a := &artemis{jars: jarsOf(t, "WEIDA_ARTEMIS"), dir: t.TempDir()}
	if err := errors.Join(compileArtemisMain(), a.configure(append([]string{""}, acceptors...))); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := a.kill(); err != nil || t.Failed() {
			lines := regexp.MustCompile(`(WARN|ERROR) .{0,300}`).FindAll(a.output(), -1)
			// Each queue without a dead-letter or expiry address causes a warning.
			lines = slices.DeleteFunc(lines, regexp.MustCompile(`AMQ22216[56]`).Match)
			t.Errorf("Artemis ended with %v. Its last warnings:\n%s", err,
				bytes.Join(lines[max(0, len(lines)-20):], []byte("\n")))
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	if err := a.start(ctx); err != nil {
		t.Fatal(err)
	}
	return a
}

func (a *artemis) configure(acceptors []string) error {
	ports, err := freePorts(len(acceptors))
	if err != nil {
		return err
	}
	var addrs []string
	for i, parameters := range acceptors {
		addrs = append(addrs, "127.0.0.1:"+ports[i])
		acceptors[i] = fmt.Sprintf(`<acceptor name="a%d">tcp://%s?protocols=AMQP;%s</acceptor>`,
			i, addrs[i], html.EscapeString(parameters))
	}
	a.addr, a.extra = addrs[0], addrs[1:]
	template, err := os.ReadFile("testdata/artemis/broker.xml")
	for name, text := range map[string]string{
		"broker.xml":   strings.Replace(string(template), "ACCEPTORS", strings.Join(acceptors, ""), 1),
		"login.config": artemisLogin,
		"users":        fmt.Sprintf("%s=%s\nsender=%[2]s\nconsumer=%[2]s\n", user, password),
		"subjects":     user + "=CN=" + user + "\n",
		"roles":        "all=" + user + "\nsender=sender\nconsumer=consumer\n",
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(a.dir, name), []byte(text), 0o600))
	}
	return err
}

// start starts the process, and waits until it serves its acceptors.
func (a *artemis) start(ctx context.Context) error {
	log, err := os.Create(filepath.Join(a.dir, "output"))
	if err != nil {
		return err
	}
	process := a.jars.java(context.WithoutCancel(ctx),
		"-cp", artemisClasses()+":"+string(a.jars)+"/*", // the last class path counts
		"-Djava.security.auth.login.config="+a.dir+"/login.config",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "Broker", "file:"+a.dir+"/broker.xml")
	process.Dir, process.Stdout, process.Stderr = a.dir, log, log
	if err := errors.Join(process.Start(), log.Close()); err != nil {
		return err
	}
	exited := make(chan struct{})
	a.process, a.exited = process, exited
	go func() {
		_ = process.Wait() // it reports the kill
		close(exited)
	}()
	for !bytes.Contains(a.output(), []byte("the broker is ready")) {
		select {
		case <-time.After(50 * time.Millisecond):
			continue
		case <-exited:
		case <-ctx.Done():
		}
		return fmt.Errorf("the broker did not start:\n%.4000s", a.output())
	}
	return nil
}

// output returns what the process has printed since its last start.
func (a *artemis) output() []byte {
	output, err := os.ReadFile(filepath.Join(a.dir, "output"))
	if err != nil {
		return []byte(err.Error())
	}
	return output
}

// kill ends the process with SIGKILL.
func (a *artemis) kill() error {
	if a.process == nil {
		return nil
	}
	err := a.process.Process.Kill()
	<-a.exited
	a.process = nil
	return err
}

func (a *artemis) Restart(ctx context.Context) error {
	if err := a.kill(); err != nil {
		return err
	}
	return a.start(ctx)
}

func (a *artemis) Create(ctx context.Context, name string) error { return a.createQueue(ctx, name, "") }

// createQueue creates a queue and its address. settings are further members of the queue's JSON, each after a comma.
func (a *artemis) createQueue(ctx context.Context, name, settings string) error {
	_, err := a.manage(ctx, "broker", "createQueue",
		fmt.Sprintf(`{"name":%q,"routing-type":"ANYCAST","auto-create-address":true%s}`, name, settings))
	return err
}

// manage calls an operation of the management API, and returns its result as a JSON array.
func (a *artemis) manage(ctx context.Context, resource, operation string, args ...any) (result string, _ error) {
	body, err := json.Marshal(append([]any{}, args...))
	if err != nil {
		return "", err
	}
	err = a.session(ctx, func(session *goamqp.Session) error {
		replies, err := session.NewReceiver(ctx, "", &goamqp.ReceiverOptions{DynamicAddress: true})
		if err != nil {
			return err
		}
		requests, err := session.NewSender(ctx, "activemq.management", nil)
		if err != nil {
			return err
		}
		if err := requests.Send(ctx, &goamqp.Message{
			Value: string(body), Properties: &goamqp.MessageProperties{ReplyTo: new(replies.Address())},
			ApplicationProperties: map[string]any{"_AMQ_ResourceName": resource, "_AMQ_OperationName": operation},
		}, nil); err != nil {
			return err
		}
		reply, err := replies.Receive(ctx, nil)
		if err != nil {
			return err
		}
		if result = fmt.Sprint(reply.Value); reply.ApplicationProperties["_AMQ_OperationSucceeded"] != true {
			return fmt.Errorf("%s of %s failed: %s", operation, resource, result)
		}
		return replies.AcceptMessage(ctx, reply)
	})
	return result, err
}
