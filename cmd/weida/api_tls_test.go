package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/dev"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/fsync"
	"weida/fuzz/testbed/tier"
)

// remoteRig is a cluster of three processes that have no loopback admin port.
type remoteRig struct {
	*consoleRig
	files []dev.Node
	nodes []*exec.Cmd
}

func newRemoteRig(t *testing.T) *remoteRig {
	r := &remoteRig{consoleRig: newConsoleRig(t)}
	var err error
	r.files, err = dev.Prepare(r.dir, 3)
	r.check(err)
	trust := []nodefile.TrustedKey{
		{Fingerprint: r.key("admin"), Role: "admin"}, {Fingerprint: r.key("client"), Role: "client"},
	}
	for i := range r.files {
		n := &r.files[i]
		n.File.Trust = trust
		n.File.Admin, n.File.API, n.File.Monitor = "", n.File.Listen, "127.0.0.1:0"
		n.File.RabbitMQAPI = nil // it needs the admin port or an https port
		r.check(nodefile.Write(n.Config, n.File))
		out, err := os.Create(n.Config + ".log")
		r.check(err)
		r.nodes = append(r.nodes, r.start(out, "serve", "--config", n.Config))
		r.check(out.Close())
	}
	return r
}

// key creates a key if it is missing, and returns its fingerprint.
func (r *remoteRig) key(name string) string {
	id, err := endpoint.LoadOrCreateIdentity(fsync.OS(), filepath.Join(r.dir, "keys"), name)
	r.check(err)
	return id.Fingerprint().String()
}

// context writes a context file that knows only the first node, and returns its path.
func (r *remoteRig) context(key string, change func(*client.ContextFile)) string {
	n := r.files[0]
	c := client.ContextFile{
		Addresses: []string{n.File.Listen}, Nodes: []string{n.Key.String()}, Admin: "https://" + n.File.API,
		Keys: filepath.Join(r.dir, "keys"), Name: key,
	}
	if change != nil {
		change(&c)
	}
	path := filepath.Join(r.t.TempDir(), "context.yaml")
	r.check(c.Write(path))
	return path
}

// run runs a command, checks its exit status, and returns its output.
func (r *remoteRig) run(status int, context, pattern string, args ...string) string {
	r.t.Helper()
	cmd := exec.CommandContext(r.ctx, "weida", append(args, "--context", context)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status || !regexp.MustCompile("(?s)"+pattern).Match(out) {
		r.t.Fatalf("weida %s: %v, want status %d and %q\n%s", strings.Join(args, " "), err, status, pattern, out)
	}
	return string(out)
}

// logged waits until one of the nodes has printed a pattern, and returns the pattern's first group.
func (r *remoteRig) logged(nodes []dev.Node, pattern string) (group string) {
	r.t.Helper()
	want := regexp.MustCompile(pattern)
	r.check(adminclient.Poll(r.ctx, func() (bool, error) {
		for _, n := range nodes {
			b, err := os.ReadFile(n.Config + ".log")
			if err != nil {
				return false, err
			}
			if m := want.FindSubmatch(b); m != nil {
				group = string(m[1])
				return true, nil
			}
		}
		return false, nil
	}))
	return group
}

func TestAdministrationFromAnotherHost(t *testing.T) {
	tier.System(t)
	r := newRemoteRig(t)
	root := r.context("admin", nil)
	r.run(0, root, "healthy", "status", "--wait", "healthy")
	r.run(0, root, "queue/orders created", "create", "queue", "orders", "--replicas", "3", "--wait")
	r.run(0, root, "placement +n[123] ", "describe", "queue", "orders")
	r.run(0, root, "control", "quorum", "describe", "control")
	r.run(0, root, "the same on n1, n2.* n3", "doctor")
	r.run(0, root, `status\.json +\d`, "doctor", "bundle", "--out", filepath.Join(r.dir, "far.tar.gz"))
	r.run(0, "", `status\.json +\d`, "doctor", "bundle", "--config", r.files[1].Config, "--out",
		filepath.Join(r.dir, "near.tar.gz"))

	res, err := http.Get(r.logged(r.files, `monitor +(\S+)\n`))
	r.check(err)
	metrics, err := io.ReadAll(res.Body)
	r.check(errors.Join(err, res.Body.Close()))
	if !strings.Contains(string(metrics), "weida_admin_turned_away_total") {
		t.Errorf("the monitor port answers %s", metrics)
	}

	r.run(0, root, `\A(-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n){3}\z`, "client", "ca")
	r.checkRefusals()
	r.checkClient(root)

	// The context names only n1. The commands have learnt the others, and use them while n1 is down.
	r.run(0, root, "healthy", "status", "--wait", "healthy")
	r.run(0, root, "n1", "check", "can-stop", "n1")
	r.stop(r.nodes[0])
	silent, err := net.Listen("tcp", "127.0.0.1:0") // like a host that is down, it never answers
	r.check(err)
	defer silent.Close()
	c, err := client.ReadContext(root)
	r.check(err)
	c.Admin, c.Admins = "https://"+silent.Addr().String(), []string{c.Admin}
	r.check(c.Write(root))
	r.run(exit.Unhealthy, root, "n1", "status")
	r.run(0, root, "queue/orders deleting", "delete", "queue", "orders")
	r.stop(r.nodes[1:]...)
}

// checkRefusals tries keys that lack a permission, on either side.
func (r *remoteRig) checkRefusals() {
	key := r.key("stranger")
	r.run(exit.Refused, r.context("stranger", nil), key+" is not known here", "delete", "queue", "orders")
	r.logged(r.files, fmt.Sprintf(`msg=audit who="key %s" .*(DELETE /v1/queues/orders).* result=denied`, key))
	impostor := r.context("admin", func(c *client.ContextFile) { c.Nodes = []string{key} })
	r.run(exit.Unreachable, impostor, "not in the trust list; nothing was sent", "delete", "queue", "orders")

	app := r.context("client", nil)
	r.run(0, app, "orders", "get", "all")
	r.run(0, app, "placement +n[123] ", "describe", "queue", "orders")
	r.run(exit.Refused, app, "needs the role admin", "status")
	r.run(exit.Refused, app, "needs the permission admin on the queue", "delete", "queue", "orders")

	r.run(exit.Refused, app, "E1001", "pub", "mistyped", "hello")

	// n1 forwards the purge of a queue on n2, which logs the caller's key and not that of n1.
	root := r.context("admin", nil)
	manifest := filepath.Join(r.dir, "far.yaml")
	const far = "kind: Queue\nmetadata: {name: far}\nspec: {placement: {nodes: [n2]}}\n"
	r.check(os.WriteFile(manifest, []byte(far), 0o600))
	r.run(0, root, "queue/far ready", "apply", "-f", manifest, "--wait")
	r.run(exit.Refused, app, "E1201", "purge", "far", "--single", "--yes")
	r.logged(r.files,
		fmt.Sprintf(`msg=audit who="key %s" .* request=(PURGE) name=far result=denied`, r.key("client")))
	r.run(0, root, "", "purge", "far", "--single", "--yes")
	r.logged(r.files[1:2],
		fmt.Sprintf(`msg=audit who="key %s" .* request=(PURGE) name=far count=0 result=done`, r.key("admin")))
	for _, n := range r.files {
		log, err := os.ReadFile(n.Config + ".log")
		r.check(err)
		if line := regexp.MustCompile(`mistyped.* result=denied`).Find(log); line != nil {
			r.t.Errorf("a mistyped name is audited: %s", line)
		}
	}
}

// checkClient uses a Client resource until it is revoked.
func (r *remoteRig) checkClient(root string) {
	apply := func(status int, context, pattern, documents string) {
		r.t.Helper()
		path := filepath.Join(r.t.TempDir(), "manifest.yaml")
		r.check(os.WriteFile(path, []byte(documents), 0o600))
		r.run(status, context, pattern, "apply", "-f", path, "--wait")
	}
	apply(0, root, "client/shop created", "kind: Client\nmetadata: {name: shop}\nspec: {fingerprint: '"+r.key("shop")+
		"', publish: [orders], consume: [orders], admin: ['shop.*']}\n")
	r.logged(r.files, `msg=audit .* kind=Client name=shop spec=.*(shop\.\*).* result=done`)
	shop := r.context("shop", nil)
	apply(exit.Refused, shop, `queue/mine refused.*queue/shop\.a ready`,
		"kind: Queue\nmetadata: {name: mine}\nspec: {}\n---\nkind: Queue\nmetadata: {name: shop.a}\nspec: {}\n")
	r.run(exit.Refused, root, "E5004", "get", "queue", "mine")
	if out := r.run(0, shop, `orders.*shop\.a`, "get", "queues"); strings.Contains(out, "far") {
		r.t.Errorf("the client sees another queue:\n%s", out)
	}
	r.run(0, shop, "", "pub", "orders", "hello")
	r.run(0, shop, "hello", "sub", "orders", "--count", "1")

	watch := exec.CommandContext(r.ctx, "weida", "get", "queues", "--watch", "--context", shop)
	out, err := watch.StdoutPipe()
	r.check(err)
	r.check(watch.Start())
	_, err = bufio.NewReader(out).ReadString('\n')
	r.check(err)
	r.run(0, root, "client/shop", "client", "revoke", "shop")
	if err := watch.Wait(); watch.ProcessState.ExitCode() != exit.Refused {
		r.t.Errorf("the watch of a revoked client ended with %v", err)
	}
}
