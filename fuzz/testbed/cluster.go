package testbed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/fsync"
	"weida/internal/lists"
	"weida/wal"
)

// Options configure a cluster. Bin, Dir and Nodes are required.
type Options struct {
	Bin   string // path of the weida binary
	Dir   string // existing directory for node files, keys and the nodes' output
	Nodes int
	// Standalone omits the seed list from the node file, as a user with a single node does.
	Standalone bool
	// Clients are keys that the nodes trust with the role "client".
	Clients []endpoint.Fingerprint
	// Data returns a node's data directory, whose parent must exist. The default is Dir/NAME.
	Data func(node int, name string) string
	// Scrub overrides the interval of the nodes' scrubs if it is not zero.
	Scrub time.Duration
	// FastElections shortens the election timeout to 500 ms.
	FastElections bool
	// Messages makes the admin ports serve the message routes.
	Messages bool
	// AMQP gives each node an AMQP listener on loopback, with declare: admin. AddAMQPClient makes a login.
	AMQP bool
	// Released means that Bin may be a release that knows no watermarkDir in the node file.
	Released bool
	// Env is added to the nodes' environment, as NAME=VALUE.
	Env []string
	// Ports are the nodes' addresses. The default is free loopback ports.
	Ports []Ports
	// Dial returns the dialer for a node's admin API. It is optional.
	Dial func(node int) Dialer
	// Configure may change a node's Process, and its file before that is written. It is optional.
	Configure func(*Node, NodeFile)
}

// Ports are a node's addresses.
type Ports struct{ UDP, TCP string }

// Node is `weida serve` on one node file. Its addresses stay the same across restarts.
type Node struct {
	*Process
	Name   string
	Key    endpoint.Fingerprint
	File   string // path of the node file
	Dir    string // data directory
	Listen string // UDP address
	Admin  string // http://HOST:PORT
	AMQP   string // HOST:PORT; empty without Options.AMQP
	API    *adminclient.Client

	watermarks string // directory of the watermark file
}

// Ready waits until the launched node is ready, and checks that it announces its address and its key.
func (x *Node) Ready() error {
	if err := x.Process.Ready(); err != nil {
		return err
	}
	if out := x.Stdout(); !strings.Contains(out, fmt.Sprintf("is ready at %s, key %v\n", x.Listen, x.Key)) {
		return fmt.Errorf("unexpected ready message %q", out)
	}
	return nil
}

// Start is Launch and Ready.
func (x *Node) Start() error {
	if err := x.Launch(); err != nil {
		return err
	}
	return x.Ready()
}

// Cluster is the nodes n1, n2, ... and a client key with the role "admin". The nodes share the connector directory
// Dir/files.
type Cluster struct {
	Bin, Dir string
	Nodes    []*Node
	Key      *endpoint.Identity
	Trust    *endpoint.Trust // the nodes' keys

	memory string // parent of the nodes' watermark directories
}

// New creates keys, data directories and node files. It starts no node. The caller must call End.
func New(o Options) (*Cluster, error) {
	c := &Cluster{Bin: o.Bin, Dir: o.Dir, Trust: endpoint.NewTrust(nil)}
	var err error
	if c.Key, err = Identity(filepath.Join(o.Dir, "keys"), "client"); err != nil {
		return nil, err
	}
	if err := os.Mkdir(filepath.Join(o.Dir, "files"), 0o700); err != nil {
		return nil, err
	}
	if o.Ports == nil {
		if o.Ports, err = FreePorts(o.Nodes); err != nil {
			return nil, err
		}
	}
	err = c.createNodes(&o)
	if err == nil && o.AMQP {
		err = c.chooseAMQPPorts()
	}
	if err == nil && !o.Released {
		err = c.createWatermarkDirs()
	}
	for _, x := range c.Nodes {
		if err == nil {
			err = c.nodeFile(x, &o).write(x.File)
		}
	}
	if err != nil {
		return nil, errors.Join(err, c.End())
	}
	return c, nil
}

// createNodes creates the nodes and their data directories. Names follow key order, because node ids do.
func (c *Cluster) createNodes(o *Options) error {
	var keys []endpoint.Fingerprint
	keyDirs := make(map[endpoint.Fingerprint]string)
	for i := range o.Nodes {
		dir := filepath.Join(o.Dir, "keys", fmt.Sprint(i))
		id, err := Identity(dir, "node")
		if err != nil {
			return err
		}
		keyDirs[id.Fingerprint()] = dir
		keys = append(keys, id.Fingerprint())
	}
	slices.SortFunc(keys, func(a, b endpoint.Fingerprint) int { return bytes.Compare(a[:], b[:]) })
	for i, key := range keys {
		name := fmt.Sprintf("n%d", i+1)
		x := &Node{
			Name: name, Key: key, File: filepath.Join(o.Dir, name+".yaml"), Dir: filepath.Join(o.Dir, name),
			Listen: o.Ports[i].UDP, Admin: "http://" + o.Ports[i].TCP,
		}
		if o.Data != nil {
			x.Dir = o.Data(i, name)
		}
		c.add(x)
		if o.Dial != nil {
			x.API = NewAPI(x.Admin, o.Dial(i))
		}
		x.Env = o.Env
		if err := wal.InitStore(fsync.OS(), x.Dir, nil); err != nil {
			return err
		}
		if err := moveFiles(keyDirs[key], x.Dir); err != nil {
			return err
		}
	}
	return nil
}

// moveFiles moves an identity's files to a data directory, which may be on another file system.
func moveFiles(from, to string) error {
	list, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range list {
		b, err := os.ReadFile(filepath.Join(from, e.Name()))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, e.Name()), b, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return os.RemoveAll(from)
}

// Identity loads or creates a key in dir, and creates dir if necessary.
func Identity(dir, name string) (*endpoint.Identity, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return endpoint.LoadOrCreateIdentity(fsync.OS(), dir, name)
}

// reserved holds the ports that FreePorts has returned. A port looks free while its node is down, and must not go to a
// cluster that runs at the same time.
var reserved sync.Map

// FreePorts finds ports on the loopback interface that are free and outside the ephemeral range. It never returns a
// port twice.
func FreePorts(n int) (list []Ports, err error) {
	for len(list) < n {
		ports, err := endpoint.FreePorts(n - len(list))
		if err != nil {
			return nil, err
		}
		for _, p := range ports {
			if _, taken := reserved.LoadOrStore(p, true); !taken {
				addr := fmt.Sprint("127.0.0.1:", p)
				list = append(list, Ports{addr, addr})
			}
		}
	}
	return list, nil
}

// Start starts the nodes and waits until all are ready.
func (c *Cluster) Start(list ...*Node) error {
	for _, x := range list {
		if err := x.Launch(); err != nil {
			return fmt.Errorf("%s: %w", x.Name, err)
		}
	}
	for _, x := range list {
		if err := x.Ready(); err != nil {
			return fmt.Errorf("%s: %w", x.Name, err)
		}
	}
	return nil
}

// End kills the running nodes and removes their watermark files. It fails if a node exits by itself at that moment.
func (c *Cluster) End() (err error) {
	for _, x := range c.Running() {
		err = errors.Join(err, x.Kill())
	}
	return errors.Join(err, os.RemoveAll(c.memory))
}

// Addrs returns the UDP addresses of all nodes.
func (c *Cluster) Addrs() []string {
	return lists.Map(c.Nodes, func(x *Node) string { return x.Listen })
}

// ClientOptions returns the options of a client that has the cluster's key and knows all nodes.
func (c *Cluster) ClientOptions() client.Options {
	return client.Options{Addrs: c.Addrs(), Identity: c.Key, Trust: c.Trust}
}

// Dial connects a client with ClientOptions.
func (c *Cluster) Dial(ctx context.Context) (*client.Client, error) {
	return client.Dial(ctx, c.ClientOptions())
}

// ContextFile writes a context file for the cluster's key and its present nodes, and returns the path. Its
// admin address is that of the first running node.
func (c *Cluster) ContextFile() (string, error) {
	first := append(c.Running(), c.Nodes[0])[0]
	file := client.ContextFile{Addresses: c.Addrs(), Admin: first.Admin, Keys: "keys", Name: "client"}
	for _, x := range c.Nodes {
		file.Nodes = append(file.Nodes, x.Key.String())
	}
	path := filepath.Join(c.Dir, "context.yaml")
	return path, file.Write(path)
}

// Command returns a weida command that uses the cluster's ContextFile. Its Start reports any error.
func (c *Cluster) Command(ctx context.Context, args ...string) *exec.Cmd {
	path, err := c.ContextFile()
	cmd := exec.CommandContext(ctx, c.Bin, args...)
	cmd.Env = append(cmd.Environ(), "WEIDA_CONTEXT="+path)
	cmd.Err = errors.Join(cmd.Err, err)
	return cmd
}
