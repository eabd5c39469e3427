package testbed

import (
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v4"

	"weida/broker/endpoint"
	"weida/internal/lists"
)

// Adopt adds the node whose folder `weida node add` or `weida node replace` has written, and does not start it. Its
// admin port needs no key, and serves the message routes. amqp is the address of its AMQP listener, or "" for none.
func (c *Cluster) Adopt(folder, amqp string) (*Node, error) {
	key, err := Identity(folder, "node")
	if err != nil {
		return nil, err
	}
	x := &Node{
		Name: filepath.Base(folder), Dir: filepath.Join(folder, "data"), Key: key.Fingerprint(),
		File: filepath.Join(folder, "node.yaml"), AMQP: amqp,
	}
	if x.watermarks, err = os.MkdirTemp(c.memory, x.Name); err != nil {
		return nil, err
	}
	b, err := os.ReadFile(x.File)
	if err != nil {
		return nil, err
	}
	var file NodeFile
	if err := yaml.Unmarshal(b, &file); err != nil {
		return nil, err
	}
	x.Listen, _ = file["listen"].(string) // the node refuses a file without it
	x.Admin = "http://" + x.Listen
	delete(file, "api")
	delete(file, "monitor")
	file["admin"] = x.Listen
	file["adminMessages"] = true
	file["watermarkDir"] = x.watermarks
	x.configureAMQP(file)
	c.add(x)
	return x, file.write(x.File)
}

// add gives a node its process and makes it a member. A replacement continues the log of the node that it replaces.
func (c *Cluster) add(x *Node) {
	x.Process = &Process{
		Args:      []string{c.Bin, "serve", "--config", x.File},
		ReadyText: "admin     " + x.Admin,
		Log:       filepath.Join(c.Dir, x.Name+".out"),
	}
	x.API = NewAPI(x.Admin, nil)
	c.Nodes = append(c.Nodes, x)
	c.Trust = c.Trust.With(map[endpoint.Fingerprint]endpoint.Role{x.Key: endpoint.RoleNode})
}

// Forget takes a node that has exited out of the cluster.
func (c *Cluster) Forget(x *Node) { c.Nodes = c.Others(x) }

// Others returns all nodes but the given ones.
func (c *Cluster) Others(but ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(x *Node) bool { return slices.Contains(but, x) })
}

// Running returns the nodes whose processes run.
func (c *Cluster) Running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(x *Node) bool { return !x.Alive() })
}

// Named returns the node with that name, or nil.
func (c *Cluster) Named(name string) *Node {
	return lists.First(c.Nodes, func(x *Node) bool { return x.Name == name })
}
