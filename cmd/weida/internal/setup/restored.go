package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/client"
	"weida/broker/control/clusterid"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/nodefile"
	"weida/fsync"
	"weida/internal/lists"
	"weida/internal/text/input"
)

// InitRestored writes the folders of a cluster that replaces a lost one, all or none. dir has the kept folders of that
// one. Each of args is NAME=HOST:PORT; without args, the cluster has the nodes whose folders were kept.
func InitRestored(l *Layout, dir string, args []string) (Cluster, error) {
	lost, err := readLostCluster(dir)
	if err != nil {
		return Cluster{}, err
	}
	if len(args) == 0 {
		for _, k := range lost.nodes {
			args = append(args, k.name+"="+k.address.String())
		}
	}
	if len(args) == 0 || len(args) == 2 {
		return Cluster{}, fmt.Errorf("a cluster begins with one node, or at least three, and %s has the folders of %d; "+
			"name each node as NAME=HOST:PORT, and those without a folder get new keys", dir, len(lost.nodes))
	}
	nodes, err := planCluster(l, args)
	if err != nil {
		return Cluster{}, err
	}
	for _, n := range nodes {
		if k := lost.kept(n.name); k != nil && k.address != n.address {
			return Cluster{}, fmt.Errorf("%s was at %v, where applications look for it, and not at %v; for other addresses, "+
				"leave out --restore", n.name, k.address, n.address)
		}
	}
	return writeCluster(l, nodes, lost.stage)
}

// lostCluster is what an operator has kept of a cluster.
type lostCluster struct {
	adminDir string
	context  client.ContextFile
	adminKey string       // its fingerprint
	id       clusterid.ID // zero unless that cluster was a restored one too
	nodes    []keptNode
}

// keptNode is the kept folder of a node.
type keptNode struct {
	plannedNode
	dir  string
	file nodefile.File
}

func readLostCluster(dir string) (*lostCluster, error) {
	c := &lostCluster{adminDir: filepath.Join(dir, adminFolder)}
	if err := nodefile.Read(filepath.Join(c.adminDir, contextFileName), &c.context); err != nil {
		return nil, fmt.Errorf("--restore needs the directory with the lost cluster's folder admin: %w", err)
	}
	key, err := LoadKey(c.adminDir, c.context.Name)
	if err != nil {
		return nil, err
	}
	c.adminKey = key.Fingerprint().String()
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		folder := filepath.Join(dir, e.Name())
		if _, err := os.Stat(filepath.Join(folder, nodeFileName)); err != nil || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		if err := c.addNode(folder); err != nil {
			return nil, fmt.Errorf("%s: %w", folder, err)
		}
	}
	return c, nil
}

// addNode reads a node's folder.
func (c *lostCluster) addNode(dir string) (err error) {
	k := keptNode{dir: dir}
	f := &k.file
	if err := nodefile.Read(filepath.Join(dir, nodeFileName), f); err != nil {
		return err
	}
	if err := f.Check(); err != nil {
		return err
	}
	if other := c.kept(f.Name); other != nil {
		return fmt.Errorf("%s is also a folder of %s; keep only the newer one", other.dir, f.Name)
	}
	if !filepath.IsLocal(f.Key) {
		return errors.New("the node file names no key in its folder; put the node's key there, and name it in `key`")
	}
	address := f.Advertise
	for _, peer := range f.Peers() {
		if peer.Name == f.Name {
			address = cmp.Or(address, peer.Address)
		}
	}
	k.name = f.Name
	if k.address, err = nodefile.ParseAddress(address); err != nil {
		return fmt.Errorf("the node's address: %w", err)
	}
	text := f.Cluster
	if f.Join != nil {
		text = f.Join.Cluster
	}
	if id, err := clusterid.Parse(text); err == nil && id.Follows(c.id) {
		c.id = id
	}
	c.nodes = append(c.nodes, k)
	return nil
}

// kept returns the node with a name, or nil if its folder was not kept.
func (c *lostCluster) kept(name string) *keptNode {
	return lists.Find(c.nodes, func(k *keptNode) bool { return k.name == name })
}

// stage writes the folders into dir.
func (c *lostCluster) stage(dir string, l *Layout, nodes []plannedNode) (w Cluster, err error) {
	admin := filepath.Join(dir, adminFolder)
	err = copyFiles(c.adminDir, admin, c.context.Name+".key", c.context.Name+".crt", authorityFileName, authorityKeyName,
		issuedFileName)
	if err != nil {
		return w, err
	}
	ca, err := findAuthority(admin, nil)
	if err != nil {
		return w, err
	}
	files, seeds := make([]nodefile.File, len(nodes)), make([]nodefile.Seed, len(nodes))
	for i, n := range nodes {
		folder, k := filepath.Join(dir, n.name), c.kept(n.name)
		node := Node{Name: n.name, Address: n.address.String(), Config: filepath.Join(l.Out, n.name, nodeFileName)}
		if node.NewKey = k == nil; node.NewKey {
			files[i], node.Fingerprint, err = c.newNode(folder, l, ca, n, nodes)
		} else {
			files[i] = k.file
			node.Fingerprint, err = k.copyTo(folder)
		}
		if err != nil {
			return w, fmt.Errorf("%s: %w", n.name, err)
		}
		if node.NewKey && len(c.nodes) > 0 {
			if text := lackingSettings(&files[i], c.nodes[0].file.Keys()); text != "" {
				w.Warnings = append(w.Warnings, text)
			}
		}
		if _, port, err := net.SplitHostPort(files[i].HTTPS); err == nil {
			node.HTTPS = "https://" + net.JoinHostPort(n.address.Host, port)
		}
		seeds[i] = nodefile.Seed{Name: n.name, Address: node.Address, Fingerprint: node.Fingerprint}
		w.Nodes = append(w.Nodes, node)
	}
	w.Cluster = clusterid.Successor(c.id, time.Now()).String()
	for _, f := range files {
		f.Cluster, f.Seeds, f.Number, f.Join = w.Cluster, seeds, 0, nil
		if !slices.ContainsFunc(f.Trust, func(t nodefile.TrustedKey) bool { return t.Fingerprint == c.adminKey }) {
			// The admin may have been a Client resource, and none exists before the restore.
			key := nodefile.TrustedKey{Fingerprint: c.adminKey, Role: string(endpoint.RoleAdmin)}
			f.Trust = append(slices.Clone(f.Trust), key)
		}
		if err := cmp.Or(f.Check(), nodefile.Write(filepath.Join(dir, f.Name, nodeFileName), f)); err != nil {
			return w, err
		}
	}
	if w.Context = filepath.Join(l.Out, adminFolder, contextFileName); ca != nil {
		w.CA = filepath.Join(l.Out, adminFolder, authorityFileName)
	}
	return w, adminContext(c.context.Name, seeds).Write(filepath.Join(admin, contextFileName))
}

// copyTo copies the node's keys and certificates into a new folder, and returns its fingerprint.
func (k *keptNode) copyTo(dir string) (string, error) {
	f := &k.file
	key := strings.TrimSuffix(f.Key, nodefile.KeySuffix)
	needed := []string{f.Key, f.Issuer}
	if f.Certificate != nil {
		needed = append(needed, f.Certificate.Chain, f.Certificate.Key)
	}
	needed = slices.DeleteFunc(needed, func(name string) bool { return !filepath.IsLocal(name) })
	for _, name := range needed {
		if _, err := os.Stat(filepath.Join(k.dir, name)); err != nil {
			return "", fmt.Errorf("the kept folder is incomplete: %w", err)
		}
	}
	if err := copyFiles(k.dir, dir, append(needed, key+".crt")...); err != nil {
		return "", err
	}
	id, err := LoadKey(filepath.Join(dir, filepath.Dir(key)), filepath.Base(key))
	if err != nil {
		return "", err
	}
	return id.Fingerprint().String(), nil
}

// newNode writes the key and the issuer of a node whose folder was not kept. Its file has the settings that all nodes
// share from a kept one, if there is any. ca may be nil.
func (c *lostCluster) newNode(dir string, l *Layout, ca *authority, n plannedNode, nodes []plannedNode) (
	f nodefile.File, fingerprint string, err error,
) {
	if fingerprint, err = makeKeyFolder(dir, nodeKeyName); err != nil {
		return f, "", err
	}
	if l.HTTPS.Off {
		ca = nil
	}
	f, _, err = l.seedFile(dir, ca, slices.Index(nodes, n), nodes)
	if err != nil || len(c.nodes) == 0 {
		return f, fingerprint, err
	}
	like := &c.nodes[0]
	f.Trust, f.MessageMax, f.Consensus = like.file.Trust, like.file.MessageMax, like.file.Consensus
	f.Redo = f.Redo || like.file.Redo
	if ca != nil && f.RabbitMQAPI == nil {
		f.RabbitMQAPI = like.file.RabbitMQAPI
	}
	if like.file.AMQP != nil {
		_, text, _ := net.SplitHostPort(like.file.AMQP.Listen) // the node reports a listener without a port
		if port, _ := strconv.Atoi(text); port != 0 {
			f.AMQP = new(*like.file.AMQP)
			f.AMQP.Listen = n.address.Bind(port - like.address.Port)
		}
	}
	return f, fingerprint, nil
}

// copyFiles copies those of the named files that exist. Only their owner can read the copies.
func copyFiles(from, to string, names ...string) error {
	const fileMax = 1 << 20
	for _, name := range names {
		b, err := input.ReadFile(filepath.Join(from, name), fileMax)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		dir := filepath.Dir(filepath.Join(to, name))
		if err = cmp.Or(err, os.MkdirAll(dir, 0o700)); err != nil {
			return err
		}
		if err := fsync.WriteFileAtomic(fsync.OS(), dir, filepath.Base(name), b); err != nil {
			return err
		}
	}
	return nil
}
