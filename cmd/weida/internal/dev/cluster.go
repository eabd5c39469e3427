package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/server"
	"weida/fsync"
	"weida/internal/lists"
	"weida/wal"
)

// runCluster runs each node as a child process until ctx ends.
func runCluster(ctx context.Context, o Options, nodes int) (err error) {
	dir := o.Dir
	restarts, err := listenForRestarts(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, restarts.close()) }()
	for i := range nodes {
		if err := server.AwaitUnlocked(ctx, nodeName(i+1), filepath.Join(dir, nodeName(i+1)), o.Stderr); err != nil {
			return err
		}
	}
	files, err := Prepare(dir, nodes)
	if err != nil {
		return err
	}
	for i := range files {
		if files[i].File, err = o.write(files[i].Config, i); err != nil {
			return err
		}
		reservePorts(&files[i].File)
	}
	if firstWithAdmin(files) == nil {
		return fmt.Errorf("no node file in %s has an admin port, which dev needs; add `admin: %s` to %s", dir,
			files[0].File.Listen, files[0].Config)
	}
	f := newSupervisor(dir, files, o.Stderr)
	defer func() { err = errors.Join(err, f.stop()) }()
	if err := f.startAll(ctx); err != nil {
		return err
	}
	contextPath := filepath.Join(dir, "context.yaml")
	_, made := os.Lstat(contextPath) // written last, so its absence marks the first start
	c := Context(files)
	a := adminclient.New(append([]string{c.Admin}, c.Admins...)...)
	if errors.Is(made, fs.ErrNotExist) {
		if err := makeDemo(ctx, a); err != nil {
			return err
		}
	}
	awaitLeaders(ctx, o.Stderr, a)
	if err := o.setUp(ctx, a); err != nil {
		return err
	}
	f.endSetUp()
	if err := nodefile.Write(contextPath, c); err != nil {
		return err
	}
	announceCluster(&o, contextPath, files)
	restarts.serve(f)
	<-ctx.Done()
	return nil
}

// Node is the configuration and key of one dev node.
type Node struct {
	Config string
	File   nodefile.File
	Key    endpoint.Fingerprint
}

// Prepare loads the node files and keys, creating them if they are missing.
func Prepare(dir string, nodes int) ([]Node, error) {
	trust, err := TrustList(dir)
	if err != nil {
		return nil, err
	}
	list := make([]Node, nodes)
	fresh := false
	for i := range list {
		n := &list[i]
		n.Config = nodeConfig(dir, i+1)
		err := nodefile.Read(n.Config, &n.File)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		fresh = fresh || err != nil
	}
	for i := range list {
		data, wanted := filepath.Join(dir, nodeName(i+1)), func(endpoint.Fingerprint) bool { return true }
		if fresh {
			wanted = func(f endpoint.Fingerprint) bool { return int(f[0])*nodes/256 == i }
		}
		if list[i].Key, err = keyOfNode(fsync.OS(), data, wanted); err != nil {
			return nil, err
		}
	}
	if !fresh {
		return list, completeNodeFiles(list)
	}
	// A node file is missing. Rewrite all of them so that they list the same seeds.
	ports, err := endpoint.FreePorts(nodes) // stored in the node files, so a restarted node keeps its port
	if err != nil {
		return nil, err
	}
	var seeds []nodefile.Seed
	for i := range list {
		addr := fmt.Sprint("127.0.0.1:", ports[i])
		list[i].File = nodefile.File{
			Name: nodeName(i + 1), Data: nodeName(i + 1), Listen: addr, Admin: addr, AdminMessages: new(true),
			Connectors: sharedConnectors(), Trust: trust,
		}
		seeds = append(seeds, nodefile.Seed{Name: nodeName(i + 1), Address: addr, Fingerprint: list[i].Key.String()})
	}
	for i := len(list) - 1; i >= 0; i-- { // n1 last: its file marks the directory as complete
		list[i].File.Seeds = seeds
		addRabbitMQAPI(&list[i].File)
		if _, err := addAMQP(&list[i].File); err != nil {
			return nil, err
		}
		if err := nodefile.Write(list[i].Config, list[i].File); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// completeNodeFiles adds adminMessages, connectors and amqp to the node files of an earlier release.
func completeNodeFiles(nodes []Node) error {
	for i := range nodes {
		n := &nodes[i]
		noMessages := n.File.AdminMessages == nil && n.File.Admin != ""
		if noMessages {
			n.File.AdminMessages = new(true)
		}
		noAMQP, err := addAMQP(&n.File)
		if err != nil {
			return err
		}
		if addRabbitMQAPI(&n.File) || noMessages || noAMQP || n.File.Connectors == nil {
			n.File.Connectors = cmp.Or(n.File.Connectors, sharedConnectors())
			if err := nodefile.Write(n.Config, n.File); err != nil {
				return err
			}
		}
	}
	return nil
}

// keyTries limits the keys generated in search of a wanted one.
const keyTries = 1000

// keyOfNode creates a node's data directory and key, which the seeds need before any node starts. Nodes are numbered in
// key order, so keys are regenerated until wanted accepts one. That gives n1 the number 1.
func keyOfNode(files fsync.FS, data string, wanted func(endpoint.Fingerprint) bool) (
	f endpoint.Fingerprint, err error,
) {
	if err := wal.InitStore(files, data, nil); err != nil {
		return f, err
	}
	for range keyTries {
		id, err := endpoint.LoadOrCreateIdentity(files, data, "node")
		if err != nil {
			return f, err
		}
		if f = id.Fingerprint(); wanted(f) {
			break
		}
		for _, name := range []string{"node.crt", "node.key"} { // the key last: it marks the identity as present
			if err := os.Remove(filepath.Join(data, name)); err != nil {
				return f, err
			}
		}
	}
	return f, nil
}

// firstWithAdmin returns the first node file that has an admin port, or nil.
func firstWithAdmin(nodes []Node) *nodefile.File {
	for i := range nodes {
		if nodes[i].File.Admin != "" {
			return &nodes[i].File
		}
	}
	return nil
}

// Context returns the context file for a dev cluster.
func Context(nodes []Node) client.ContextFile {
	c := client.ContextFile{Keys: "keys", Name: "client"}
	for _, n := range nodes {
		c.Addresses = append(c.Addresses, n.File.Listen)
		c.Nodes = append(c.Nodes, n.Key.String())
		switch base := "http://" + n.File.Admin; {
		case n.File.Admin == "": // the user has removed the port
		case c.Admin == "":
			c.Admin = base
		default:
			c.Admins = append(c.Admins, base)
		}
	}
	return c
}

// makeDemo creates the queue demo with three replicas, and waits until it is ready.
func makeDemo(ctx context.Context, a *adminclient.Client) error {
	var it *adminclient.Resource
	return adminclient.Poll(ctx, func() (_ bool, err error) {
		if it != nil {
			it, err = a.Get(ctx, control.KindQueue, "demo")
			return err == nil && it.Status.Phase == control.Ready, err
		}
		it, err = a.ApplyQueue(ctx, "demo", control.QueueSpec{Replicas: 3}) // idempotent
		if adminclient.HasCode(err, wire.NotCommitted, wire.MutationIndeterminate) {
			return false, nil // the nodes have not found each other yet
		}
		return false, err
	})
}

// leadersTimeout limits the wait for all groups to have a leader.
const leadersTimeout = 15 * time.Second

// awaitLeaders waits for the first elections, so that the printed commands work at once. On timeout it prints the
// reason and leaves the nodes running.
func awaitLeaders(ctx context.Context, w io.Writer, a *adminclient.Client) {
	ctx, cancel := context.WithTimeout(ctx, leadersTimeout)
	defer cancel()
	var leaderless []status.Finding
	err := adminclient.Poll(ctx, func() (bool, error) {
		v, err := a.Check(ctx, status.CheckLeaderless)
		if err != nil {
			return false, err
		}
		leaderless = v.Findings
		return v.OK, nil
	})
	if err != nil {
		fmt.Fprintf(w, "weida: not every group has a leader yet: %v\n", err)
		fmt.Fprint(w, wording.Findings(leaderless))
	}
}

// announceCluster prints commands that the user can copy and run.
func announceCluster(o *Options, contextPath string, nodes []Node) {
	w, dir := o.Stdout, o.Dir
	me, with, where := wording.Self(), contextArg(dir, contextPath), dataArg(dir)
	for _, n := range nodes {
		fmt.Fprintf(w, "weida %s is ready at %s, %s, data in %s\n", n.File.Name, n.File.Listen, reach(&n.File),
			filepath.Join(dir, n.File.Name))
	}
	pid := wording.ShellQuote(filepath.Join(dir, nodes[0].File.Name, nodefile.PIDFile))
	fmt.Fprintf(w, "\npublish   %s pub demo 'hello'%s --want replicated:2:flushed\n", me, with)
	fmt.Fprintf(w, "consume   %s sub demo%s --count 1\n", me, with)
	announceCurl(w, firstWithAdmin(nodes), "replicated:2:flushed")
	for i := range nodes {
		announceAMQP(w, &nodes[i].File, o.User)
	}
	announceRabbitMQAPI(w, firstWithAdmin(nodes))
	fmt.Fprintf(w, "leaders   %s get queues -o wide%s\n", me, with)
	fmt.Fprintf(w, "watch     %s status --watch%s\n", me, with)
	fmt.Fprintf(w, "kill -9   kill -9 $(cat %s)     # one node; the others keep running\n", pid)
	fmt.Fprintf(w, "again     %s dev restart %s%s\n", me, nodes[0].File.Name, where)
	fmt.Fprintf(w, "console   http://%s/     # a page for your browser\n\nCtrl-C stops all %d nodes cleanly.\n",
		firstWithAdmin(nodes).Admin, len(nodes))
}

// names lists the nodes' names for a message.
func names(nodes []Node) string {
	list := lists.Map(nodes, func(n Node) string { return n.File.Name })
	return strings.Join(list, ", ")
}
