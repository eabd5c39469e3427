// Package setup creates the keys and folders of nodes and clients, and registers them with the cluster.
package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"weida/cmd/weida/internal/durable"
	"weida/cmd/weida/internal/nodefile"
	"weida/fsync"
)

// The names in the folders that init, node add and node replace write.
const (
	adminFolder  = "admin"
	nodeFileName = "node.yaml"
	nodeKeyName  = "node"
)

// A node's ports, as offsets from the port in its address. That port itself serves QUIC and the admin API over TLS.
const (
	monitorOffset  = 1
	loopbackOffset = 2
)

var folderName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// plannedNode is a node for which a folder is to be written.
type plannedNode struct {
	name    string
	address nodefile.Address
}

// parsePlannedNode reads NAME=HOST:PORT.
func parsePlannedNode(arg string) (n plannedNode, err error) {
	name, address, ok := strings.Cut(arg, "=")
	if !ok {
		return n, fmt.Errorf("%q is not of the form NAME=HOST:PORT, such as n1=10.0.0.1:7443", arg)
	}
	if err := checkFolderName(name); err != nil {
		return n, err
	}
	n.name = name
	if n.address, err = nodefile.ParseAddress(address); err != nil {
		return n, fmt.Errorf("%s: %w", name, err)
	}
	return n, nil
}

// checkFolderName refuses a node name that cannot also name its folder.
func checkFolderName(name string) error {
	switch {
	case !folderName.MatchString(name):
		return fmt.Errorf("the node name %q is invalid: use up to 63 letters, digits, '.', '_' and '-', and begin with "+
			"a letter or digit", name)
	case strings.EqualFold(name, adminFolder):
		return fmt.Errorf("a node cannot be called %q, because that folder holds the admin's context", name)
	}
	return nil
}

// Layout holds the choices that apply to every node file that one command writes.
type Layout struct {
	Out      string
	Data     string
	Loopback bool // the node also gets the admin port that needs no key
	HTTPS    HTTPSLayout
	Zones    []string // are given to the nodes in turn
	AMQP     bool     // of init: the nodes get an AMQP listener
	Redo     bool     // of init: the nodes get a redo file

	RabbitMQAPI bool // of init: the nodes serve RabbitMQ's management API
}

// lastOffset is the offset of a node's highest port.
func (l *Layout) lastOffset() int {
	if l.Loopback {
		return loopbackOffset
	}
	return monitorOffset
}

// check refuses a node that cannot run beside the others.
func (l *Layout) check(n plannedNode, others []plannedNode) error {
	a, last := n.address, l.lastOffset()
	if a.Port+last > math.MaxUint16 {
		return fmt.Errorf("%s: a node uses the ports from PORT to PORT+%d, so %d is too high", n.name, last, a.Port)
	}
	for _, o := range others {
		b := o.address
		sameHost := a.CanonicalHost() == b.CanonicalHost() || l.Loopback && a.Loopback() && b.Loopback()
		switch {
		case strings.EqualFold(n.name, o.name):
			return fmt.Errorf("the names %s and %s would share a folder; give each node its own name", o.name, n.name)
		case a.Loopback() != b.Loopback():
			return fmt.Errorf("%s is at %v and %s at %v, but other hosts cannot reach a loopback address; use loopback "+
				"addresses for all nodes or for none", o.name, b, n.name, a)
		case sameHost && max(a.Port-b.Port, b.Port-a.Port) <= last:
			return fmt.Errorf("the ports of %s (%v) and %s (%v) overlap, because a node uses the ports from PORT to "+
				"PORT+%d; choose ports at least %d apart", o.name, b, n.name, a, last, last+1)
		}
	}
	return nil
}

// checkZones refuses a zone that a node would refuse.
func (l *Layout) checkZones() error {
	for _, zone := range l.Zones {
		if !folderName.MatchString(zone) {
			return fmt.Errorf("the zone %q is invalid: use up to 63 letters, digits, '.', '_' and '-'", zone)
		}
	}
	return nil
}

// checkData refuses one absolute data directory for two nodes of a host.
func (l *Layout) checkData(nodes []plannedNode) error {
	if l.Data == "" || filepath.IsLocal(l.Data) {
		return nil
	}
	hosts := make(map[string]bool)
	for _, n := range nodes {
		host := n.address.CanonicalHost()
		if n.address.Loopback() {
			host = ""
		}
		if hosts[host] {
			return errors.New("--data names one directory for several nodes of a host; leave it out, or give a path " +
				"inside the node's folder")
		}
		hosts[host] = true
	}
	return nil
}

// file returns the part of a node file that does not depend on the cluster.
func (l *Layout) file(n plannedNode) nodefile.File {
	a := n.address
	f := nodefile.File{
		Name: n.name, Key: nodeKeyName + nodefile.KeySuffix, Data: l.Data, Listen: a.Bind(0), Advertise: a.String(),
		API: a.Bind(0), Monitor: a.Bind(monitorOffset), Redo: l.Redo,
	}
	if l.RabbitMQAPI {
		f.RabbitMQAPI = new(true)
	}
	if l.Loopback {
		f.Admin = nodefile.Address{Host: "127.0.0.1", Port: a.Port + loopbackOffset}.String()
	}
	return f
}

// checkAbsent refuses a path that exists, even as a broken link.
func checkAbsent(path string) error {
	_, err := os.Lstat(path)
	switch {
	case err == nil:
		return fmt.Errorf("%s exists, and is never overwritten; choose another --out directory", path)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// makeOutDir creates dir and its parents. removeEmpty removes those of them that it created and that are still empty.
func makeOutDir(dir string) (removeEmpty func(), err error) {
	missing := durable.MissingDirs(dir)
	return func() {
		for _, d := range missing {
			_ = os.Remove(d) // fails if the directory is in use
		}
	}, os.MkdirAll(dir, 0o700)
}

// moveFolder renames a directory durably. It fails if the new name exists.
func moveFolder(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return fsync.MkdirAll(fsync.OS(), to) // flushes the parent
}
