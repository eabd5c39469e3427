// Package dev runs a local cluster for development.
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
	"slices"
	"strings"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/server"
	"weida/cmd/weida/internal/terminal"
	"weida/fsync"
	"weida/internal/host/mount"
	"weida/internal/lists"
)

// DefaultDir is where `dev` keeps its nodes.
const DefaultDir = "weida-dev"

// DefaultNodes is how many nodes the first `dev` in a directory starts, unless --nodes says otherwise.
const DefaultNodes = 3

// nodesMax bounds the nodes of one machine.
const nodesMax = 9

// Options describe a local cluster.
type Options struct {
	Dir        string
	Nodes      int
	NodesGiven bool // otherwise a directory that exists decides the number of nodes
	Settings
	User    string // of the login that Setup creates, or ""
	Largest Queue  // of those that Setup creates, the one with the most replicas
	// Setup runs at each start, before the cluster is announced or serves applications. It may be nil.
	Setup          func(context.Context, *adminclient.Client) error
	Version        status.Version
	Stdout, Stderr io.Writer // must not block
}

// Queue is a queue that needs a number of nodes.
type Queue struct {
	Kind     control.Kind // Queue or Pool
	Name     string
	Replicas int
}

// Run runs a local cluster until ctx ends. It creates the keys and files that are missing.
func Run(ctx context.Context, o Options) error {
	n, err := countNodes(o.Dir, o.Nodes, o.NodesGiven)
	if err != nil {
		return err
	}
	if err := o.check(n, o.User != ""); err != nil {
		return fmt.Errorf("%w; nothing was started", err)
	}
	if q := o.Largest; q.Replicas > n {
		return fmt.Errorf("%s has %d replicas, which need %[2]d nodes, and dev runs %d; nothing was started; lower its "+
			"replicas, or use --nodes %[2]d with a new --data", wording.Resource(q.Kind, q.Name), q.Replicas, n)
	}
	if why := mount.VolatileAt(o.Dir); why != "" {
		o.volatile = true
		fmt.Fprintf(o.Stderr, "dev sets allowVolatileData, because %s; a power cut loses the messages\n", why)
	}
	if n == 1 {
		return runSingle(ctx, o)
	}
	return runCluster(ctx, o, n)
}

func (o *Options) setUp(ctx context.Context, a *adminclient.Client) error {
	if o.Setup == nil {
		return nil
	}
	return o.Setup(ctx, a)
}

// countNodes returns the number of nodes to run: the number the directory was created with, or else the requested one.
func countNodes(dir string, nodes int, asked bool) (int, error) {
	switch {
	case nodes == 2:
		return 0, errors.New("--nodes 2: a cluster of two nodes is not supported, because it cannot survive the loss of " +
			"either; nothing was started; use 1 or 3")
	case nodes < 1 || nodes > nodesMax:
		return 0, fmt.Errorf("--nodes must be 1, or 3 to %d; nothing was started", nodesMax)
	}
	var first nodefile.File
	have := 0
	switch err := nodefile.Read(nodeConfig(dir, 1), &first); {
	case err == nil:
		have = max(len(first.Seeds), 1)
	case !errors.Is(err, fs.ErrNotExist):
		return 0, err
	}
	if have > 0 && asked && have != nodes {
		return 0, fmt.Errorf("%s was made with %d nodes, not %d; nothing was started; use --reset to delete it, or "+
			"choose another --data", dir, have, nodes)
	}
	return cmp.Or(have, nodes), nil
}

// nodeName returns the name of dev node i, counting from 1.
func nodeName(i int) string { return fmt.Sprintf("n%d", i) }

func nodeConfig(dir string, i int) string { return filepath.Join(dir, nodeName(i)+".yaml") }

// runSingle runs one node in this process.
func runSingle(ctx context.Context, o Options) error {
	dir := o.Dir
	config, contextPath := nodeConfig(dir, 1), filepath.Join(dir, "context.yaml")
	if err := prepare(dir, config); err != nil {
		return err
	}
	if _, err := o.write(config, 0); err != nil {
		return err
	}
	// The context file is written last, so its absence marks the first start.
	_, made := os.Lstat(contextPath)
	setUp := make(chan struct{})
	return server.RunWithSetUp(ctx, config, o.Version, setUp, func(n *broker.Node, f *nodefile.File) error {
		listen, admin := n.Addr().String(), n.AdminAddr().String()
		if f.Listen != listen || f.Admin != admin { // keep the ports for the next start
			f.Listen, f.Admin = listen, admin
			if err := nodefile.Write(config, f); err != nil {
				return err
			}
		}
		if a := n.AMQPAddr(); a != nil {
			f.AMQP.Listen = a.String() // the file may have port 0
		}
		if errors.Is(made, fs.ErrNotExist) {
			if err := n.MakeQueue(ctx, "demo", control.QueueSpec{}); err != nil {
				return err
			}
		}
		if err := o.setUp(ctx, adminclient.New("http://"+admin)); err != nil {
			return err
		}
		close(setUp)
		c := client.ContextFile{
			Addresses: []string{listen}, Nodes: []string{n.Fingerprint().String()}, Admin: "http://" + admin,
			Keys: "keys", Name: "client",
		}
		if err := nodefile.Write(contextPath, c); err != nil {
			return err
		}
		announce(&o, n, f, contextPath)
		return nil
	})
}

// announce prints commands that the user can copy and run.
func announce(o *Options, n *broker.Node, f *nodefile.File, contextPath string) {
	w, dir := o.Stdout, o.Dir
	me, with := wording.Self(), contextArg(dir, contextPath)
	data := filepath.Join(dir, "n1")
	fmt.Fprintf(w, "weida n1 is ready at %v, %s, data in %s\n\n", n.Addr(), reach(f), data)
	if !hasDemo(n) { // the user deleted it
		fmt.Fprintf(w, "a queue   %s create queue demo%s --wait   # it was deleted\n", me, with)
	}
	fmt.Fprintf(w, "publish   %s pub demo 'hello'%s --want stored:flushed\n", me, with)
	fmt.Fprintf(w, "a file    %s pub demo%s --file README.md --want stored:flushed\n", me, with)
	fmt.Fprintf(w, "consume   %s sub demo%s --count 2\n", me, with)
	announceCurl(w, f, "stored:flushed")
	announceAMQP(w, f, o.User)
	announceRabbitMQAPI(w, f)
	fmt.Fprintf(w, "kill -9   kill -9 $(cat %s)     # then start dev again: acknowledged messages survive\n",
		wording.ShellQuote(filepath.Join(data, nodefile.PIDFile)))
	fmt.Fprintf(w, "look      %s log stat %s\n", me, wording.ShellQuote(data))
	fmt.Fprintf(w, "console   http://%v/     # a page for your browser\n\nCtrl-C stops the node cleanly.\n",
		n.AdminAddr())
}

// announceCurl prints a command that publishes over HTTP, if the node allows that.
func announceCurl(w io.Writer, f *nodefile.File, want string) {
	if f.ServesMessages() {
		fmt.Fprintf(w, "over HTTP curl -H 'X-Weida: 1' -d hello 'http://%s/v1/queues/demo/messages?want=%s'\n", f.Admin, want)
	}
}

// contextArg returns the --context argument for a printed command, or "" if the default is right.
func contextArg(dir, contextPath string) string {
	if dir == DefaultDir && os.Getenv("WEIDA_CONTEXT") == "" {
		return ""
	}
	return " --context " + wording.ShellQuote(contextPath)
}

// dataArg returns the --data argument for a printed command, or "" if the default is right.
func dataArg(dir string) string {
	if dir == DefaultDir {
		return ""
	}
	return " --data " + wording.ShellQuote(dir)
}

// TrustList returns a trust list with the directory's client key as admin. It creates the key if it is missing.
func TrustList(dir string) ([]nodefile.TrustedKey, error) {
	keys := filepath.Join(dir, "keys")
	if err := fsync.MkdirAll(fsync.OS(), keys); err != nil {
		return nil, err
	}
	id, err := endpoint.LoadOrCreateIdentity(fsync.OS(), keys, "client")
	if err != nil {
		return nil, err
	}
	return []nodefile.TrustedKey{{Fingerprint: id.Fingerprint().String(), Role: string(endpoint.RoleAdmin)}}, nil
}

func hasDemo(n *broker.Node) bool {
	return slices.ContainsFunc(n.Registry().Queues, func(q control.Queue) bool {
		return q.Metadata.Name == "demo" && q.Metadata.DeletionTimestamp == 0
	})
}

// sharedConnectors returns the connector directory that all dev nodes share, so a connector can run on any of them.
func sharedConnectors() *nodefile.Connectors { return &nodefile.Connectors{Dir: "files"} }

// prepare creates the client key and the node file if they are missing.
func prepare(dir, config string) error {
	trust, err := TrustList(dir)
	if err != nil {
		return err
	}
	var f nodefile.File
	switch err := nodefile.Read(config, &f); {
	case errors.Is(err, fs.ErrNotExist):
		f = nodefile.File{Name: "n1", Data: "n1", Listen: "127.0.0.1:0", Trust: trust}
	case err != nil:
		return err
	}
	incomplete := f.Admin == "" || f.AdminMessages == nil || f.Connectors == nil // new, or of an earlier release
	f.Admin, f.AdminMessages = cmp.Or(f.Admin, "127.0.0.1:0"), cmp.Or(f.AdminMessages, new(true))
	f.Connectors = cmp.Or(f.Connectors, sharedConnectors())
	incomplete = addRabbitMQAPI(&f) || incomplete
	added, err := addAMQP(&f)
	if err != nil {
		return err
	}
	if reservePorts(&f); !added && !incomplete {
		return nil
	}
	return nodefile.Write(config, f)
}

// Reset deletes a directory that dev created, and prints what it held. On a terminal it asks first.
func Reset(dir string, yes bool) error {
	_, err := os.Lstat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Lstat(filepath.Join(dir, "n1.yaml")); err != nil {
		return fmt.Errorf("%s has no n1.yaml, so dev did not create it; nothing was removed", dir)
	}
	for i := 1; i <= nodesMax; i++ {
		lock, err := fsync.OS().Lock(filepath.Join(dir, nodeName(i), "LOCK"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w; nothing was removed; stop the running node first", err)
		}
		if err == nil {
			defer func() { _ = lock.Close() }() // the lock file is deleted by then
		}
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("%w; nothing was removed", err)
	}
	names := lists.Map(entries, func(e os.DirEntry) string { return e.Name() })
	what := fmt.Sprintf("%s and its contents (%s): the keys, and every queue and message",
		dir, strings.Join(names, ", "))
	if terminal.Is(os.Stdin) {
		if err := terminal.Confirm(yes, "Remove "+what+" permanently?"); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("%w; some of %s is removed, the rest is not; no node was started", err, dir)
	}
	fmt.Printf("removed %s\n", what)
	return nil
}
