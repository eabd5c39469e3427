package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/cmd/weida/internal/durable"
	"weida/cmd/weida/internal/login"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/remote"
	"weida/fsync"
	"weida/internal/host/certs"
	"weida/internal/lists"
)

// The files of the authority in the admin's folder, and the file that it issues to a node.
const (
	authorityFileName = "ca.pem"
	authorityKeyName  = "ca.key"
	issuedFileName    = "issued.yaml"
	issuerFileName    = "issuer.pem"
)

// httpsOffset is the distance from the port in a node's address to its https port, if that one is free.
const httpsOffset = 1000

// HTTPSLayout holds the choices for the https ports of the nodes that one command sets up.
type HTTPSLayout struct {
	Off   bool
	Port  int      // the first port to try; 0 selects the node's earlier one, or else httpsOffset
	Names []string // hosts besides the one in the node's address; nil keeps the node's earlier ones
}

// check refuses invalid choices, and gives the names their canonical form.
func (o *HTTPSLayout) check() error {
	switch {
	case o.Off && (o.Port != 0 || o.Names != nil):
		return errors.New("--no-https cannot be used with --https-port or --https-name")
	case o.Port < 0 || o.Port > math.MaxUint16:
		return fmt.Errorf("--https-port: %d is not a port from 1 to 65535", o.Port)
	}
	o.Names = slices.DeleteFunc(o.Names, func(name string) bool { return name == "" }) // it stays non-nil
	for i, name := range o.Names {
		a, err := nodefile.ParseAddress(net.JoinHostPort(strings.Trim(name, "[] "), "1"))
		if err != nil {
			return fmt.Errorf("--https-name: %q is not the DNS name or IP address of one host, without a port", name)
		}
		o.Names[i] = a.Host
	}
	return nil
}

// issuedNode is what the authority last gave a node. With it, a replacement keeps the port and the names, and no other
// node of that host gets the port while the node is down.
type issuedNode struct {
	Name  string   `yaml:"name"`
	Port  int      `yaml:"port"`
	Names []string `yaml:"names,omitempty"`
}

// issuedFile is the content of issuedFileName.
type issuedFile struct {
	Nodes []issuedNode `yaml:"nodes"`
}

// authority is the cluster's certificate authority in the admin's folder.
type authority struct {
	dir     string
	signer  *certs.Authority
	issued  issuedFile
	running []status.HTTPSNode // what the members say of their ports
}

// adminDir returns the folder of the caller's context file or login.
func adminDir(cluster remote.Cluster) string {
	path := client.ContextPath(cluster.ContextFlag)
	if login.IsFolder(path) {
		return path
	}
	return filepath.Dir(path)
}

func noAuthority(dir string) error {
	return fmt.Errorf("%s has no %s; nothing was changed; use the context in the admin's folder, or give a cluster "+
		"without an authority one with `%s tls init`", dir, authorityKeyName, wording.Self())
}

// createAuthority makes an authority in dir. It overwrites nothing.
func createAuthority(dir string) (_ *authority, err error) {
	certPath, keyPath := filepath.Join(dir, authorityFileName), filepath.Join(dir, authorityKeyName)
	if checkAbsent(certPath) != nil { // `weida client ca` may have written it, for the api port
		return nil, fmt.Errorf("%s exists without %s, and is never overwritten; restore the key, or move that file away",
			certPath, authorityKeyName)
	}
	if checkAbsent(filepath.Join(dir, nodeFileName)) != nil {
		return nil, fmt.Errorf("%s is a node's folder, where the authority's key must not be; use a context in another "+
			"folder", dir)
	}
	signer, err := certs.NewAuthority(time.Now())
	if err != nil {
		return nil, err
	}
	key, err := signer.Key()
	if err != nil {
		return nil, err
	}
	if err := writeNew(certPath, signer.Certificate()); err != nil {
		return nil, err
	}
	if err := writeNew(keyPath, key); err != nil {
		return nil, errors.Join(err, os.Remove(certPath))
	}
	a := &authority{dir: dir, signer: signer}
	return a, a.readIssued()
}

// writeNew writes a file durably, whole or not at all. It fails if the file exists.
func writeNew(path string, data []byte) (err error) {
	dir, name := filepath.Dir(path), filepath.Base(path)
	scratch, err := os.MkdirTemp(dir, ".weida-*")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	if err := fsync.WriteFileAtomic(fsync.OS(), scratch, name, data); err != nil {
		return err
	}
	if _, err := durable.NameFile(filepath.Join(scratch, name), path); err != nil {
		return err
	}
	return durable.SyncPath(dir)
}

// findAuthority returns the authority in dir, or nil if there is none. It refuses one that no running node has, if they
// have another.
func findAuthority(dir string, running []status.HTTPSNode) (a *authority, err error) {
	certPath, keyPath := filepath.Join(dir, authorityFileName), filepath.Join(dir, authorityKeyName)
	if _, err := os.Lstat(keyPath); errors.Is(err, fs.ErrNotExist) {
		return a, nil
	}
	a = &authority{dir: dir, running: running}
	if a.signer, err = certs.LoadAuthority(certPath, keyPath); err != nil {
		return nil, err
	}
	if used := status.Authorities(running); len(used) > 0 && !slices.Contains(used, string(a.signer.Certificate())) {
		return nil, fmt.Errorf("the nodes have their certificates from another authority than %s; use the admin's folder "+
			"that has it, or move them to this one with `%s tls init --force`", certPath, wording.Self())
	}
	return a, a.readIssued()
}

func (a *authority) readIssued() error {
	if err := nodefile.Read(filepath.Join(a.dir, issuedFileName), &a.issued); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// record returns what a node was given before, or the zero value.
func (a *authority) record(name string) issuedNode {
	return lists.First(a.issued.Nodes, func(n issuedNode) bool { return n.Name == name })
}

// live returns what a member says of its port, or the zero value.
func (a *authority) live(name string) status.HTTPSNode {
	return lists.First(a.running, func(n status.HTTPSNode) bool { return n.Name == name })
}

// portsOf returns the https ports that a node has or was given. An operator may have changed the node file since.
func (a *authority) portsOf(n plannedNode) (ports []int) {
	if port := a.live(n.name).Port; port != 0 {
		ports = append(ports, port)
	}
	if port := a.record(n.name).Port; port != 0 {
		ports = append(ports, port)
	}
	return ports
}

// sharesHost reports whether the ports of two nodes can collide.
func sharesHost(a, b plannedNode) bool { return a.address.CanonicalHost() == b.address.CanonicalHost() }

// checkFree refuses a node if one of its ports up to lastOffset is the https port of another node.
func (a *authority) checkFree(n plannedNode, lastOffset int, others []plannedNode) error {
	for _, o := range others {
		for _, port := range a.portsOf(o) {
			if sharesHost(n, o) && n.address.Port <= port && port <= n.address.Port+lastOffset {
				return fmt.Errorf("the ports of %s (%v) overlap with the https port %d of %s; choose another port", n.name,
					n.address, port, o.name)
			}
		}
	}
	return nil
}

// choosePort returns a node's https port: the first from the preferred one on that no node of its host uses.
func (a *authority) choosePort(n plannedNode, o HTTPSLayout, nodes []plannedNode) (int, error) {
	taken := make(map[int]bool)
	for _, other := range append([]plannedNode{n}, nodes...) {
		if !sharesHost(n, other) {
			continue
		}
		for offset := range loopbackOffset + 1 {
			taken[other.address.Port+offset] = true
		}
		for _, port := range a.portsOf(other) {
			taken[port] = taken[port] || other.name != n.name
		}
	}
	usual := n.address.Port + httpsOffset
	if usual > math.MaxUint16-httpsOffset {
		usual = n.address.Port - httpsOffset
	}
	first := cmp.Or(o.Port, cmp.Or(a.portsOf(n)...), usual)
	for port := first; port <= math.MaxUint16; port++ {
		if !taken[port] {
			return port, nil
		}
	}
	return 0, fmt.Errorf("%s: no port from %d on is free for https; choose a lower --https-port", n.name, first)
}

// IssuedPort is the https port of a node that has got an issuer.
type IssuedPort struct {
	Port   int      `json:"port"`
	Listen string   `json:"listen"` // for the key https of its node file
	URL    string   `json:"https"`
	Hosts  []string `json:"hosts"` // that its certificates name
}

// issue chooses a node's https port, and writes its issuer into dir.
func (a *authority) issue(dir string, n plannedNode, o HTTPSLayout, nodes []plannedNode) (p IssuedPort, err error) {
	record := issuedNode{Name: n.name, Names: o.Names}
	if o.Names == nil {
		record.Names = a.record(n.name).Names
	}
	if record.Port, err = a.choosePort(n, o, nodes); err != nil {
		return p, err
	}
	address := nodefile.Address{Host: n.address.Host, Port: record.Port}
	p = IssuedPort{Port: record.Port, Listen: address.Bind(0), URL: "https://" + address.String()}
	hosts := append([]string{address.Host}, record.Names...)
	if address.Loopback() {
		hosts = append(hosts, "localhost", address.CanonicalHost())
	}
	p.Hosts = lists.AppendNew(p.Hosts, hosts...)
	issuer, err := a.signer.Issue(n.name, p.Hosts, time.Now())
	if err != nil {
		return p, err
	}
	if err := fsync.WriteFileAtomic(fsync.OS(), dir, issuerFileName, issuer); err != nil {
		return p, err
	}
	a.issued.Nodes = append(slices.DeleteFunc(a.issued.Nodes, func(r issuedNode) bool { return r.Name == n.name }), record)
	return p, nodefile.Write(filepath.Join(a.dir, issuedFileName), a.issued)
}
