//go:build full

package connectortest_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"

	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func TestRemoteSpecs(t *testing.T) {
	t.Parallel()
	m := newMemory()
	m.bounds = driver.Guarantee{Evidence: wire.Replicated(5, wire.Written)}
	for _, c := range []struct {
		direction, address, evidence, loss string
		policy                             []string
		want                               string // empty if the spec is valid
	}{
		{policy: []string{"node", "n", "window", "8192", "user", "u", "passwordFile", "credentials/p"}},
		{loss: "duplicates, restart, unfit", evidence: "accepted"},
		{direction: "source", evidence: "replicated:3:flushed", loss: "none"},
		{direction: "source", loss: "none", want: `leaves out "power-cut"`},
		{direction: "source", evidence: "accepted", want: "spec.evidence"},
		{direction: "both", want: "spec.direction"},
		{evidence: "flushed", want: "spec.evidence"},
		{evidence: "replicated:3:flushed", want: `write evidence: "replicated:3" and loss: "duplicates,power-cut"`},
		{evidence: "replicated:7", loss: "unfit", want: `"replicated:5" and loss: "duplicates,power-cut,unfit"`},
		{evidence: "accepted", want: `leaves out "restart"`},
		{evidence: "accepted", want: `covers power-cut): write evidence: "accepted" and loss: "duplicates,restart"`},
		{loss: "power-cut", want: `leaves out "duplicates"`},
		{loss: "none,duplicates", want: "spec.loss"},
		{address: "amqp://u:SECRET@h", want: "spec.address"},
		{address: "amqp://h?password=SECRET", want: "spec.address"},
		{address: "amqp://h\nSECRET", want: "spec.address"},
		{address: "amqp://h", policy: []string{"caFile", "credentials/ca"}, want: "does not use TLS"},
		{policy: []string{"Password", "SECRET"}, want: "passwordFile"},
		{policy: []string{"tokenFile", "SECRET"}, want: "spec.policy.tokenFile"},
		{policy: []string{"tokenFile", "credentials/../SECRET"}, want: "spec.policy.tokenFile"},
		{policy: []string{"tokenFile", "/credentials/SECRET"}, want: "spec.policy.tokenFile"},
		{policy: []string{"passwordFile", "credentials/p"}, want: "needs the policy key user"},
		{policy: []string{"certFile", "credentials/c"}, want: "keyFile"},
		{policy: []string{"window", "0"}, want: "spec.policy.window"},
		{policy: []string{"window", "8193"}, want: "spec.policy.window"},
		{policy: []string{"odd\x1b", "SECRET"}, want: `has the unknown key odd\x1b`},
		{policy: []string{"usr", "SECRET"}, want: "usr; the keys shared by all protocols are node, window, user, "},
	} {
		spec := memorySpec("sink", "duplicates,power-cut", c.policy...)
		spec.Evidence = "stored:written"
		for field, value := range map[*string]string{
			&spec.Direction: c.direction, &spec.Address: c.address, &spec.Evidence: c.evidence, &spec.Loss: c.loss,
		} {
			if value != "" {
				*field = value
			}
		}
		err := connector.CheckWith(spec, []driver.Driver{m})
		_, refused := errors.AsType[*connector.SpecError](err)
		if text := fmt.Sprint(err); refused != (c.want != "") || !strings.Contains(text, c.want) ||
			strings.Contains(text, "SECRET") || len(spec.Policy) != len(c.policy)/2 {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if err := connector.Check(memorySpec("sink", "duplicates")); !strings.Contains(fmt.Sprint(err), "spec.protocol") {
		t.Errorf("without the driver: %v", err)
	}
}

// The kubelet writes a Secret into a new directory, and switches the link ..data to it. Its items are links into it.
func TestCredentialsInAKubernetesSecret(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		m.onOpen = func(o driver.Options) error {
			if o.Credentials.Password == "second" && o.Credentials.Token == "second" {
				return nil
			}
			return &driver.Error{Reason: driver.CredentialsWrong, Advice: "correct them", Err: errors.New("refused")}
		}
		link := func(name, target string) {
			t.Helper()
			r.Check(errors.Join(os.Symlink(target, r.path("link")), os.Rename(r.path("link"), r.path(name))))
		}
		update := func(secret string) {
			t.Helper()
			r.Check(os.MkdirAll(r.path("credentials/.."+secret+"/broker"), 0o700))
			r.write("credentials/.."+secret+"/password", secret)
			r.write("credentials/.."+secret+"/broker/token", secret)
			link("credentials/..data", ".."+secret)
		}
		update("first")
		link("credentials/password", "..data/password")
		link("credentials/broker", "..data/broker")
		o := r.through(m, memorySpec("sink", "duplicates",
			"user", "u", "passwordFile", "credentials/password", "tokenFile", "credentials/broker/token"))
		o.Dir = r.files
		u := r.run(o)
		u.untilWhy(control.Degraded, "CredentialsRefused")
		update("second")
		u.untilWhy(control.Ready, "")
		u.stop()

		r.write("token", "second")
		for _, c := range []struct{ target, problem string }{
			{"..", "leads out of"},
			{r.files, "leads out of"},
			{"broker", "too many links"},
			{"absent", "no such file"},
		} {
			link("credentials/broker", c.target)
			u = r.run(o)
			if s := u.untilWhy(control.Degraded, "CredentialsUnreadable"); !strings.Contains(s.Message, c.problem) {
				t.Errorf("a link to %s: %s", c.target, s.Message)
			}
			u.stop()
		}
		link("credentials/broker", r.path("credentials/..second/broker"))
		u = r.run(o)
		u.untilWhy(control.Ready, "")
		u.stop()
	})
}

func TestRemoteCredentialsAreConfinedRedactedAndRotated(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := newRig(t), newMemory()
		m.onOpen = func(o driver.Options) error {
			c := o.Credentials
			if c.User == "u" && c.Password == "right" {
				return nil
			}
			plain := base64.StdEncoding.EncodeToString([]byte("\x00u\x00" + c.Password))
			err := fmt.Errorf("port %d\x1b: %s %[2]q %s %s %s", m.opens, c.Password, url.QueryEscape(c.Password), plain,
				strings.Repeat("x", 5000))
			return &driver.Error{Reason: driver.CredentialsWrong, Advice: "correct the password", Err: err}
		}
		o := r.through(m, memorySpec("sink", "duplicates", "user", "u", "passwordFile", "credentials/p"))
		unreadable := func(u *run, text string) {
			u.until(text, func(s connector.Status) bool {
				return s.Reason == "CredentialsUnreadable" && strings.Contains(s.Message, text)
			})
		}
		u := r.run(o)
		unreadable(u, "sets no connectors.dir; nothing was moved; set connectors.dir in the node file")
		u.stop()

		o.Dir = r.files
		r.write("outside", "right")
		err := errors.Join(os.Mkdir(r.path("credentials"), 0o700), os.Symlink("../outside", r.path("credentials/p")))
		r.Check(err)
		u = r.run(o)
		unreadable(u, "has a symbolic link that leads out of")
		r.remove("credentials/p")
		unreadable(u, "no such file")
		r.write("credentials/p", "SECRET \"é\"\n")
		first := u.untilWhy(control.Degraded, "CredentialsRefused")
		if text := first.Message; strings.Count(text, "[redacted]") != 4 || strings.Contains(text, "SECRET") ||
			strings.Contains(text, "\x1b") || len(text) > 1000 || !strings.HasSuffix(text, "correct the password") {
			t.Errorf("%q", text)
		}
		if s := u.untilRetried(3); s.Message != first.Message {
			t.Errorf("%q, after %q", s.Message, first.Message)
		}
		r.write("credentials/p", "right\r\n")
		u.untilWhy(control.Ready, "")
		u.stop()

		for _, policy := range [][]string{
			{"caFile", "credentials/p"},
			{"certFile", "credentials/p", "keyFile", "credentials/p"},
		} {
			o.Spec = memorySpec("sink", "duplicates", policy...)
			u = r.run(o)
			unreadable(u, "PEM certificate")
			u.stop()
		}
		for _, spec := range []control.ConnectorSpec{sourceSpec(), sinkSpec()} {
			for _, spec.Address = range []string{"credentials/p", "x/../credentials/p", r.path("credentials/p")} {
				u = r.run(r.options(spec))
				u.untilWhy(control.Pending, "PathRefused")
				u.stop()
			}
		}
		r.has()
	})
}

func TestMissingLossIsExplainedByItsOwnCause(t *testing.T) {
	t.Parallel()
	m := newMemory()
	m.bounds.Basis, m.bounds.Losses = "The basis.", []string{driver.LossUncleanElection}
	for loss, want := range map[string]string{
		"unclean-election":     "(any sink can repeat a message after a failure; spec.evidence includes no flush)",
		"duplicates,power-cut": "(The basis)",
	} {
		spec := memorySpec("sink", loss)
		spec.Evidence = "stored:written"
		if err := connector.CheckWith(spec, []driver.Driver{m}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", loss, err)
		}
	}
}
