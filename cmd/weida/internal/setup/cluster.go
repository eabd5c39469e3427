package setup

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/nodefile"
	"weida/internal/lists"
)

const contextFileName = "context.yaml"

// stagePrefix begins the name of the directory in which init builds its folders.
const stagePrefix = ".weida-init-"

// Init writes the folders of a new cluster, all or none. Each of args is NAME=HOST:PORT.
func Init(l *Layout, args []string) (Cluster, error) {
	nodes, err := planCluster(l, args)
	if err != nil {
		return Cluster{}, err
	}
	return writeCluster(l, nodes, stageCluster)
}

// planCluster reads and checks the arguments of init.
func planCluster(l *Layout, args []string) (nodes []plannedNode, err error) {
	if l.Out == "" {
		return nil, errors.New("init needs --out DIR")
	}
	if err := cmp.Or(l.HTTPS.check(), l.checkZones()); err != nil {
		return nil, err
	}
	for _, arg := range args {
		n, err := parsePlannedNode(arg)
		if err == nil {
			err = l.check(n, nodes)
		}
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	switch {
	case len(nodes) == 2:
		return nil, errors.New("a cluster of two nodes cannot survive the loss of either; name one node, or at least three")
	case len(nodes) > control.NodesMax:
		return nil, fmt.Errorf("a cluster has at most %d nodes", control.NodesMax)
	}
	return nodes, l.checkData(nodes)
}

// Cluster is the result of init.
type Cluster struct {
	Nodes   []Node `json:"nodes"`
	Context string `json:"context"`
	CA      string `json:"ca,omitempty"`      // the path of the authority's certificate
	Cluster string `json:"cluster,omitempty"` // the id of a cluster that replaces a lost one

	Warnings []string `json:"-"`
}

// Node is a node for which Init has written a folder.
type Node struct {
	Name        string `json:"name"`
	Address     string `json:"address"`
	Fingerprint string `json:"fingerprint"`
	Config      string `json:"config"`
	HTTPS       string `json:"https,omitempty"`
	NewKey      bool   `json:"newKey,omitempty"` // the node replaces one whose folder was not kept
}

// writeCluster builds all folders in a temporary directory and then moves them into place. After an error it removes
// what it has created.
func writeCluster(l *Layout, nodes []plannedNode, build func(string, *Layout, []plannedNode) (Cluster, error),
) (w Cluster, err error) {
	folders := lists.Map(nodes, func(n plannedNode) string { return n.name })
	folders = append(folders, adminFolder)
	for _, name := range folders {
		if err := checkAbsent(filepath.Join(l.Out, name)); err != nil {
			return w, cmp.Or(interruptedInit(l.Out, name), err)
		}
	}
	removeEmpty, err := makeOutDir(l.Out)
	defer removeEmpty()
	if err != nil {
		return w, err
	}
	stage, err := os.MkdirTemp(l.Out, stagePrefix)
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(stage)) }()
	if w, err = build(stage, l, nodes); err != nil {
		return w, err
	}
	for i, name := range folders {
		if err := moveFolder(filepath.Join(stage, name), filepath.Join(l.Out, name)); err != nil {
			for _, moved := range folders[:i] {
				err = errors.Join(err, os.RemoveAll(filepath.Join(l.Out, moved)))
			}
			return w, err
		}
	}
	return w, nil
}

// interruptedInit returns an error if the folder out/name comes from an init that was killed while it moved its
// folders. The admin's folder is moved last, so it is still in the stage, and its context names the node's key.
func interruptedInit(out, name string) error {
	if checkAbsent(filepath.Join(out, adminFolder)) != nil {
		return nil
	}
	entries, _ := os.ReadDir(out) // without a listing, the caller refuses with its own error
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), stagePrefix) {
			continue
		}
		stage := filepath.Join(out, e.Name())
		var c client.ContextFile
		if nodefile.Read(filepath.Join(stage, adminFolder, contextFileName), &c) != nil {
			continue
		}
		if key, err := LoadKey(filepath.Join(out, name), nodeKeyName); err == nil &&
			slices.Contains(c.Nodes, key.Fingerprint().String()) {
			return fmt.Errorf("%s is left from an init that was interrupted; unless you have started its nodes, delete "+
				"their folders and %s, and run init again", filepath.Join(out, name), stage)
		}
	}
	return nil
}

// stageCluster writes the folders into dir.
func stageCluster(dir string, l *Layout, nodes []plannedNode) (w Cluster, err error) {
	adminKey, err := makeKeyFolder(filepath.Join(dir, adminFolder), adminFolder)
	if err != nil {
		return w, err
	}
	keys, err := makeNodeKeys(dir, nodes)
	if err != nil {
		return w, err
	}
	var seeds []nodefile.Seed
	for i, n := range nodes {
		address := n.address.String()
		seeds = append(seeds, nodefile.Seed{Name: n.name, Address: address, Fingerprint: keys[i]})
		w.Nodes = append(w.Nodes, Node{
			Name: n.name, Address: address, Fingerprint: keys[i], Config: filepath.Join(l.Out, n.name, nodeFileName),
		})
	}
	var ca *authority
	if !l.HTTPS.Off {
		if ca, err = createAuthority(filepath.Join(dir, adminFolder)); err != nil {
			return w, err
		}
		w.CA = filepath.Join(l.Out, adminFolder, authorityFileName)
	}
	for i, n := range nodes {
		f, url, err := l.seedFile(filepath.Join(dir, n.name), ca, i, nodes)
		if err != nil {
			return w, err
		}
		w.Nodes[i].HTTPS = url
		f.Seeds, f.Trust = seeds, []nodefile.TrustedKey{{Fingerprint: adminKey, Role: string(endpoint.RoleAdmin)}}
		if err := nodefile.Write(filepath.Join(dir, n.name, nodeFileName), f); err != nil {
			return w, err
		}
	}
	w.Context = filepath.Join(l.Out, adminFolder, contextFileName)
	return w, adminContext(adminFolder, seeds).Write(filepath.Join(dir, adminFolder, contextFileName))
}

// seedFile returns the file of nodes[i], without seeds and trust. Unless ca is nil, it writes the node's issuer into
// dir, and returns the URL of its https port.
func (l *Layout) seedFile(dir string, ca *authority, i int, nodes []plannedNode) (
	f nodefile.File, url string, err error,
) {
	f = l.file(nodes[i])
	if ca != nil {
		port, err := ca.issue(dir, nodes[i], l.HTTPS, nodes)
		if err != nil {
			return f, "", err
		}
		f.HTTPS, f.Issuer, url = port.Listen, issuerFileName, port.URL
	}
	if len(l.Zones) > 0 {
		f.Zone = l.Zones[i%len(l.Zones)]
	}
	if l.AMQP {
		f.AMQP, err = amqpSection(nodes[i], newAMQP, ca != nil)
	}
	return f, url, err
}

// adminContext returns the context of a new cluster for the key with a name.
func adminContext(key string, seeds []nodefile.Seed) client.ContextFile {
	c := client.ContextFile{Keys: ".", Name: key}
	for _, s := range seeds {
		c.Nodes, c.Addresses = append(c.Nodes, s.Fingerprint), append(c.Addresses, s.Address)
		c.Admins = append(c.Admins, "https://"+s.Address)
	}
	c.Admin, c.Admins = c.Admins[0], c.Admins[1:]
	return c
}

// makeNodeKeys creates each node's folder with a key, and returns the fingerprints. Seeds are numbered in the order of
// their fingerprints, so the first node gets the smallest key and with it the number 1.
func makeNodeKeys(dir string, nodes []plannedNode) ([]string, error) {
	keys, folders := make([]string, len(nodes)), make(map[string]string)
	for i := range nodes {
		folder := filepath.Join(dir, ".key"+strconv.Itoa(i))
		key, err := makeKeyFolder(folder, nodeKeyName)
		if err != nil {
			return nil, err
		}
		keys[i], folders[key] = key, folder
	}
	slices.Sort(keys)
	for i, n := range nodes {
		if err := os.Rename(folders[keys[i]], filepath.Join(dir, n.name)); err != nil {
			return nil, err
		}
	}
	return keys, nil
}
