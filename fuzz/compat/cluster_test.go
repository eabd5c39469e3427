//go:build full

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fsync"
	"weida/internal/host/mount"
)

// waitMax bounds every wait. It only turns a hang into a failure.
const waitMax = 2 * time.Minute

// eventually calls check until it returns nil.
func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(waitMax); ; time.Sleep(25 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

// node is one `weida serve` process. It keeps its address across restarts, and its binary may change.
type node struct {
	name    string
	dir     string // the data directory; the node file and the log are beside it
	address string // UDP for messages, TCP for the admin API
	api     string // TCP with TLS, after serveEverything
	amqp    string // TCP, after serveEverything with a release of routingVersion
	key     endpoint.Fingerprint
	cmd     *exec.Cmd
	exited  chan struct{}
}

// cluster is a set of nodes below one directory, with one admin key in keys/ and a context file.
type cluster struct {
	t       *testing.T
	dir     string
	host    string
	nodes   []*node // the seeds
	removed []*node // by joinAndRemove
	admin   *endpoint.Identity
	hold    bool // nodes that start get the variable that holds the cluster version
}

func loadKey(t *testing.T, dir, name string) *endpoint.Identity {
	t.Helper()
	id, err := endpoint.LoadOrCreateIdentity(fsync.OS(), dir, name)
	must(t, err)
	return id
}

// newCluster makes keys and node files in dir with the given binary. It starts no node.
func newCluster(t *testing.T, bin, dir, host string, size int) *cluster {
	t.Helper()
	_, err := runTool(dir, bin, "key", "new", "keys/client")
	must(t, err)
	for i := range size {
		_, err := runTool(dir, bin, "key", "new", fmt.Sprintf("n%d/node", i+1))
		must(t, err)
	}
	return openCluster(t, dir, host, size)
}

// openCluster writes node files with free ports for the data directories n1, n2, … in dir. It starts no node.
func openCluster(t *testing.T, dir, host string, size int) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: dir, host: host, admin: loadKey(t, filepath.Join(dir, "keys"), "client")}
	ports, err := endpoint.FreePorts(size)
	must(t, err)
	var addresses, keys, admins []string
	for i, port := range ports {
		n := c.newNode(fmt.Sprintf("n%d", i+1), port)
		c.nodes = append(c.nodes, n)
		addresses = append(addresses, "\n- "+n.address)
		keys = append(keys, "\n- "+n.key.String())
		admins = append(admins, "\n- http://"+n.address)
	}
	for _, n := range c.nodes {
		c.writeNodeFile(n, "")
	}
	text := fmt.Sprintf("addresses:%s\nnodes:%s\nadmin: http://%s\nadmins:%s\nkeys: keys\nname: client\n",
		strings.Join(addresses, ""), strings.Join(keys, ""), c.nodes[0].address, strings.Join(admins, ""))
	c.write("context.yaml", text)
	return c
}

// newNode describes the node whose key is in the directory name. The node is killed when the test ends.
func (c *cluster) newNode(name string, port int) *node {
	n := &node{name: name, dir: filepath.Join(c.dir, name), address: net.JoinHostPort(c.host, strconv.Itoa(port))}
	// The key is read from a copy, so that only the binary under test touches the data directory.
	keyDir := c.t.TempDir()
	for _, file := range []string{"node.key", "node.crt"} {
		data, err := os.ReadFile(filepath.Join(n.dir, file))
		must(c.t, err)
		must(c.t, os.WriteFile(filepath.Join(keyDir, file), data, 0o600))
	}
	n.key = loadKey(c.t, keyDir, "node").Fingerprint()
	c.t.Cleanup(func() {
		if n.running() {
			c.kill(n)
		}
		if c.t.Failed() {
			c.t.Logf("end of the log of %s:\n%s", n.name, n.logTail())
		}
	})
	return n
}

func (c *cluster) writeNodeFile(n *node, extra string) {
	text := fmt.Sprintf("name: %s\ndata: %[1]s\nlisten: %s\nadmin: %[2]s\n%s", n.name, n.address, extra)
	if len(c.nodes) > 1 {
		text += "seeds:\n"
		for _, s := range c.nodes {
			text += fmt.Sprintf("- name: %s\n  address: %s\n  fingerprint: %s\n", s.name, s.address, s.key)
		}
	}
	text += fmt.Sprintf("trust:\n- fingerprint: %s\n  role: admin\n", c.admin.Fingerprint())
	must(c.t, os.WriteFile(n.dir+".yaml", []byte(text), 0o600))
}

// serveEverything turns on what a node file must ask for: messages over HTTP, the api port, the Kafka listener and file
// connectors, which need writtenVersion. It adds the AMQP listener if release r has one.
func (c *cluster) serveEverything(r *release) {
	c.t.Helper()
	const settings = `api: %s
kafka: {listen: %q}
adminMessages: true
connectors: {dir: files}
`
	ports, err := endpoint.FreePorts(3 * len(c.nodes))
	must(c.t, err)
	for i, n := range c.nodes {
		address := func(k int) string { return net.JoinHostPort(c.host, strconv.Itoa(ports[3*i+k])) }
		n.api = address(0)
		text := fmt.Sprintf(settings, n.api, address(1))
		if r.has(routingVersion) {
			n.amqp = address(2)
			text += fmt.Sprintf("amqp: {listen: %q, guest: true, declare: admin}\n", n.amqp)
		}
		c.writeNodeFile(n, text)
	}
}

// write writes a file into the cluster's directory.
func (c *cluster) write(name, text string) {
	c.t.Helper()
	must(c.t, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
}

func (n *node) running() bool {
	select {
	case <-n.exited:
		return false
	default:
		return n.cmd != nil
	}
}

func (n *node) logTail() string {
	data, err := os.ReadFile(n.dir + ".log")
	if err != nil {
		return err.Error()
	}
	return string(data[max(0, len(data)-2500):])
}

// launch starts the node's process and does not wait for it.
func (c *cluster) launch(bin string, n *node) {
	c.t.Helper()
	log, err := os.OpenFile(n.dir+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(c.t, err)
	defer log.Close()
	cmd, exited := exec.Command(bin, "serve", "--config", n.name+".yaml"), make(chan struct{})
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, log, log
	cmd.Env = append(cmd.Environ(), mount.AllowVariable+"=true")
	if c.hold {
		cmd.Env = append(cmd.Env, fmt.Sprint("WEIDA_HOLD_VERSION=", latestRelease().clusterVersion))
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(c.t, cmd.Start())
	n.cmd, n.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // the result is in cmd.ProcessState
		close(exited)
	}()
}

// start starts nodes one after another, each once the one before answers. The node with the smaller key dials, so
// the larger keys start first and every first dial finds its peer.
func (c *cluster) start(bin string, nodes ...*node) {
	c.t.Helper()
	byKey := func(a, b *node) int { return bytes.Compare(b.key[:], a.key[:]) }
	for _, n := range slices.SortedFunc(slices.Values(nodes), byKey) {
		c.launch(bin, n)
		eventually(c.t, n.name+" answers", func() error {
			if !n.running() {
				c.t.Fatalf("%s ended at its start: %v", n.name, n.cmd.ProcessState)
			}
			_, err := n.get("/version")
			return err
		})
	}
}

// stop ends nodes as Ctrl-C does and expects status 0.
func (c *cluster) stop(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		must(c.t, n.cmd.Process.Signal(os.Interrupt))
	}
	for _, n := range nodes {
		select {
		case <-n.exited:
		case <-time.After(waitMax):
			c.t.Fatalf("%s did not stop", n.name)
		}
		if !n.cmd.ProcessState.Success() {
			c.t.Fatalf("%s stopped with %v", n.name, n.cmd.ProcessState)
		}
	}
}

// kill is kill -9.
func (c *cluster) kill(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		if err := n.cmd.Process.Kill(); err != nil {
			c.t.Errorf("kill %s: %v", n.name, err)
		}
	}
	for _, n := range nodes {
		<-n.exited
	}
}

var httpClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: waitMax}

// get returns the body of a 200 answer from the node's admin API.
func (n *node) get(path string) ([]byte, error) {
	r, err := httpClient.Get("http://" + n.address + path)
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s from %s: %s: %s", path, n.name, r.Status, body)
	}
	return body, err
}

func getJSON[T any](n *node, path string) (v T, err error) {
	body, err := n.get(path)
	if err != nil {
		return v, err
	}
	err = json.Unmarshal(body, &v)
	return v, err
}

// awaitHealthy waits until every node answers at its present address and every group is healthy, as each node sees it.
func (c *cluster) awaitHealthy() {
	c.t.Helper()
	for _, n := range c.nodes {
		eventually(c.t, n.name+" finds the cluster healthy", func() error {
			body, err := n.get("/v1/cluster")
			if err != nil {
				return err
			}
			var status struct{ Healthy bool }
			if err := json.Unmarshal(body, &status); err != nil || !status.Healthy {
				return errors.Join(err, fmt.Errorf("status: %s", body))
			}
			return nil
		})
	}
	if len(c.nodes) > 1 {
		c.awaitAddresses(c.nodes...)
	}
}

// awaitAddresses waits until some nodes know each other's addresses. The nodes of a fixture have had other ones, which
// their redirects name until then.
func (c *cluster) awaitAddresses(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		eventually(c.t, n.name+" knows the addresses", func() error {
			body, err := n.get("/v1/cluster")
			for _, other := range nodes {
				if err == nil && !bytes.Contains(body, []byte(strconv.Quote(other.address))) {
					err = fmt.Errorf("the address of %s is not registered: %s", other.name, body)
				}
			}
			return err
		})
	}
}

// join adds a fourth node, and waits until it is a member.
func (c *cluster) join(bin string) *node {
	c.t.Helper()
	c.run(bin, "key", "new", "n4/node")
	ports, err := endpoint.FreePorts(1)
	must(c.t, err)
	n := c.newNode("n4", ports[0])
	c.run(bin, "node", "add", n.name, "--fingerprint", n.key.String(), "--address", n.address)
	added, err := getJSON[resource](c.nodes[0], "/v1/nodes/n4")
	must(c.t, err)
	c.writeNodeFile(n, fmt.Sprintf("number: %d\n", added.Metadata.UID))
	c.start(bin, n)
	eventually(c.t, "n4 is a member", func() error {
		r, err := getJSON[struct{ Status struct{ State string } }](n, "/v1/nodes/n4")
		if err == nil && r.Status.State != "member" {
			err = errors.New(r.Status.State)
		}
		return err
	})
	return n
}

// joinAndRemove lets a fourth node join and removes it again. The control group's leader takes a snapshot and sends it
// to that node.
func (c *cluster) joinAndRemove(bin string) *node {
	c.t.Helper()
	n := c.join(bin)
	c.awaitHealthy()
	c.run(bin, "node", "drain", n.name, "--wait")
	c.run(bin, "node", "remove", n.name)
	c.awaitHealthy()
	if err := n.cmd.Process.Kill(); !errors.Is(err, os.ErrProcessDone) { // a removed node may end by itself
		must(c.t, err)
	}
	<-n.exited
	c.removed = append(c.removed, n)
	return n
}

// result is how a command ended.
type result struct {
	stdout, stderr string
	status         int
}

// try runs the command line of bin in the cluster's directory.
func (c *cluster) try(bin string, args ...string) result {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), waitMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, bin, args...)
	var stdout, stderr strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, &stdout, &stderr
	cmd.Env = append(os.Environ(), "WEIDA_CONTEXT=context.yaml")
	if err := cmd.Run(); cmd.ProcessState == nil {
		c.t.Fatal(err)
	}
	return result{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// run is try for a command that must succeed. It returns the standard output.
func (c *cluster) run(bin string, args ...string) string {
	c.t.Helper()
	r := c.try(bin, args...)
	if r.status != 0 {
		c.t.Fatalf("weida %s: status %d\n%s%s", strings.Join(args, " "), r.status, r.stdout, r.stderr)
	}
	return r.stdout
}

// apply applies a manifest, and waits until it is in effect.
func (c *cluster) apply(bin, manifest string) {
	c.t.Helper()
	c.write("manifest.json", manifest)
	eventually(c.t, "a manifest is applied", func() error {
		if r := c.try(bin, "apply", "-f", "manifest.json", "--wait"); r.status != 0 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}

// dial connects today's client with the admin key. It is closed when the test ends.
func (c *cluster) dial() *client.Client {
	c.t.Helper()
	return c.dialAs("keys", "client")
}

// dialAs is dial with the key pair dir/name.
func (c *cluster) dialAs(dir, name string) *client.Client {
	c.t.Helper()
	o := client.Options{Identity: loadKey(c.t, filepath.Join(c.dir, dir), name)}
	trust := make(map[endpoint.Fingerprint]endpoint.Role)
	for _, n := range c.nodes {
		o.Addrs = append(o.Addrs, n.address)
		trust[n.key] = endpoint.RoleNode
	}
	o.Trust = endpoint.NewTrust(trust)
	var conn *client.Client
	eventually(c.t, "a client connects", func() (err error) {
		conn, err = client.Dial(c.t.Context(), o)
		return err
	})
	c.t.Cleanup(conn.Close)
	return conn
}

// verifyStores runs `log verify` on the data directories of the stopped nodes.
func (c *cluster) verifyStores(bin string) {
	c.t.Helper()
	for _, n := range c.nodes {
		out := c.run(bin, "log", "verify", n.name, "-o", "json")
		var report struct{ Records, Damaged, Survived int }
		must(c.t, json.Unmarshal([]byte(out), &report))
		if report.Records == 0 || report.Damaged != 0 || report.Survived != 0 {
			c.t.Errorf("log verify %s: %s", n.name, out)
		}
	}
}

// snapshotIndexes returns the index of the newest snapshot of each group in a data directory.
func (c *cluster) snapshotIndexes(bin string, n *node) map[uint64]uint64 {
	c.t.Helper()
	var stat struct {
		Groups []struct {
			Group    uint64
			Snapshot struct{ Index uint64 }
		}
	}
	must(c.t, json.Unmarshal([]byte(c.run(bin, "log", "stat", n.name, "-o", "json")), &stat))
	indexes := make(map[uint64]uint64)
	for _, g := range stat.Groups {
		indexes[g.Group] = g.Snapshot.Index
	}
	return indexes
}

// body is the body of one message. It compresses well. Each KiB of its first 256 names the message and its position.
func body(producer string, seq uint64, length int) []byte {
	b := bytes.Repeat([]byte{'.'}, length)
	for at := 0; at < min(length, 256<<10); at += 1 << 10 {
		copy(b[at:], fmt.Sprintf("%s/%d@%d", producer, seq, at))
	}
	return b
}

// codeOf returns the code of the broker's error, or wire.OK if err has none.
func codeOf(err error) wire.Code {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return refusal.Code
	}
	return wire.OK
}

func messageOf(data []byte) client.Message {
	return client.Message{Body: bytes.NewReader(data), Length: int64(len(data))}
}
