package main

import (
	"bufio"
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// startUI runs `weida ui` in a directory, and returns a client with the printed address and secret. stop interrupts it.
func startUI(ctx context.Context, t *testing.T, dir string, args ...string) (_ *adminclient.Client, stop func()) {
	t.Helper()
	cmd := exec.CommandContext(ctx, "weida", args...)
	var notes strings.Builder
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = dir, &notes, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("weida ui ended with %v: %s", cmd.Wait(), &notes)
	}
	address, secret, _ := strings.Cut(strings.TrimSpace(line), "/#token=")
	return adminclient.Options{Token: secret}.New(address), func() {
		must(t, cmd.Process.Signal(os.Interrupt))
		must(t, cmd.Wait())
	}
}

// runUI plays a block of the manual that starts the console.
func (m *manualRun) runUI(script string) {
	console, stop := startUI(m.t.Context(), m.t, m.dir, strings.Fields(script)[1:]...)
	defer stop()
	if me, err := console.Whoami(m.t.Context()); err != nil || me.Role != "admin" || !me.Messages {
		m.t.Errorf("%s: the caller is %+v: %v", script, me, err)
	}
}

// The console acts with the context's key, is audited under the client's name, and outlasts its first node. A viewer
// reads the status, and nothing else.
func TestConsoleAndViewer(t *testing.T) {
	tier.System(t)
	r := newRemoteRig(t)
	root := r.context("admin", nil)
	r.run(0, root, "healthy", "status", "--wait", "healthy")
	r.run(0, root, "", "create", "queue", "orders", "--wait")
	add := func(name string, flags ...string) string {
		dir := filepath.Join(r.dir, name)
		out := r.run(0, root, "created", append([]string{"client", "add", name, "--out", dir}, flags...)...)
		if strings.Contains(out, "!") {
			t.Errorf("a warning: %s", out)
		}
		return filepath.Join(dir, "context.yaml")
	}
	ann := add("ann", "--publish", "orders", "--consume", "orders", "--admin", "orders")
	console, stop := startUI(r.ctx, t, r.dir, "ui", "--no-browser", "--context", ann)
	defer stop()
	r.checkConsoleActions(console)
	r.checkViewer(root, add("eve", "--role", "viewer"))

	r.key("stranger")
	r.run(exit.Refused, r.context("stranger", nil), "is not known here", "ui", "--no-browser")
	// This context names only n1, and has not been used yet.
	learner, stopLearner := startUI(r.ctx, t, r.dir, "ui", "--no-browser", "--context", r.context("client", nil))
	defer stopLearner()
	r.stop(r.nodes[0])
	for name, ui := range map[string]*adminclient.Client{"ann": console, r.key("client"): learner} {
		if me, err := ui.Whoami(r.ctx); err != nil || me.Name != name {
			t.Errorf("without the first node, %s is %+v: %v", name, me, err)
		}
	}
	r.stop(r.nodes[1:]...)
	if _, err := console.Purge(r.ctx, "orders", false); err == nil || !strings.Contains(err.Error(), "No node of the") {
		t.Errorf("without nodes: %v", err)
	}
	r.run(exit.Unreachable, ann, "cannot reach a node", "ui", "--no-browser")
}

func (r *remoteRig) checkConsoleActions(console *adminclient.Client) {
	const messages = "/v1/queues/orders/messages"
	large := strings.Repeat("large body ", wire.InlineMax)
	for _, body := range []string{"first body", large} {
		_, err := console.Do(r.ctx, adminclient.Request{Method: http.MethodPost, Path: messages, Body: []byte(body)})
		r.check(err)
	}
	peeked, err := console.Do(r.ctx, adminclient.Request{Path: messages})
	if err != nil || !strings.Contains(string(peeked.Body), "first body") {
		r.t.Errorf("the peek gives %.200s: %v", peeked.Body, err)
	}
	for i, want := range []uint64{2, 2, 0} {
		if p, err := console.Purge(r.ctx, "orders", i == 0); err != nil || p.Purged != want || p.DryRun != (i == 0) {
			r.t.Errorf("purge %d gives %+v: %v", i, p, err)
		}
	}
	for _, action := range []string{"publish name=orders", "peek name=orders", "purge name=orders count=2"} {
		r.logged(r.files, `msg=audit who="client ann .* verb=(`+action+`) result=done`)
	}
	if _, err := console.Purge(r.ctx, "other", false); !adminclient.HasCode(err, wire.NotAllowed) {
		r.t.Errorf("the purge of another queue: %v", err)
	}
}

func (r *remoteRig) checkViewer(root, viewer string) {
	r.run(0, root, "", "client", "token", "add", "ann", "laptop")
	r.run(0, root, "", "pub", "orders", "a secret body")
	for _, command := range []string{
		"status --wait healthy", "get all", "get nodes", "describe queue orders", "describe client ann", "describe node n1",
		"get producers orders", "get subscriptions orders", "quorum describe control", "check leaderless",
	} {
		r.run(0, viewer, "", strings.Fields(command)...)
	}
	r.run(0, viewer, `"name":"laptop","hash":""`, "get", "client", "ann", "-o", "json")
	for _, command := range []string{
		"peek orders", "sub orders --count 1", "pub orders x", "purge orders --yes", "delete queue orders",
		"create queue more", "client token add eve", "node drain n1", "unsubscribe orders s",
	} {
		r.run(exit.Refused, viewer, "E1201", strings.Fields(command)...)
	}

	backup := filepath.Join(r.dir, "backup")
	r.run(exit.Refused, viewer, "needs the role admin", "backup", "--out", backup)
	manifest := filepath.Join(r.dir, "eve.yaml")
	for _, spec := range []string{"seesStatus: true", "role: viewer"} {
		text := "{kind: Client, metadata: {name: eve}, spec: {" + spec + "}}"
		if err := os.WriteFile(manifest, []byte(text), 0o600); err != nil {
			r.t.Fatal(err)
		}
		r.run(0, root, "configured", "apply", "-f", manifest)
		r.run(exit.Refused, viewer, "needs the role admin", "backup", "--out", backup)
	}
	r.run(0, root, "", "backup", "--out", backup)
	r.run(0, root, "", "client", "revoke", "eve")
	r.run(0, root, "", "restore", backup, "--skip-queue", "orders")
	r.run(exit.Refused, viewer, "E1201", "client", "list")
	r.run(0, root, "", "restore", backup, "--skip-queue", "orders", "--revive")
	r.run(0, viewer, "eve +viewer", "client", "list")
}
