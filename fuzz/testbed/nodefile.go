package testbed

import (
	"os"
	"strings"

	"go.yaml.in/yaml/v4"
)

// NodeFile holds the settings of a node file by key. docs/reference describes them.
type NodeFile map[string]any

func (f NodeFile) write(path string) error {
	b, err := yaml.Marshal(f)
	if err != nil {
		return err
	}
	return os.WriteFile(path, b, 0o600)
}

// nodeFile returns the settings of one of the cluster's first nodes.
func (c *Cluster) nodeFile(x *Node, o *Options) NodeFile {
	trust := []map[string]string{{"fingerprint": c.Key.Fingerprint().String(), "role": "admin"}}
	for _, key := range o.Clients {
		trust = append(trust, map[string]string{"fingerprint": key.String(), "role": "client"})
	}
	file := NodeFile{
		"name": x.Name, "data": x.Dir, "listen": x.Listen, "admin": strings.TrimPrefix(x.Admin, "http://"),
		"trust": trust, "connectors": map[string]string{"dir": "files"},
	}
	if !o.Standalone {
		var seeds []map[string]string
		for _, s := range c.Nodes {
			seeds = append(seeds, map[string]string{"name": s.Name, "address": s.Listen, "fingerprint": s.Key.String()})
		}
		file["seeds"] = seeds
	}
	if o.Messages {
		file["adminMessages"] = true
	}
	x.configureAMQP(file)
	if x.watermarks != "" {
		file["watermarkDir"] = x.watermarks
	}
	if o.Scrub > 0 {
		file["scrub"] = map[string]string{"every": o.Scrub.String()}
	}
	if o.FastElections {
		file["consensus"] = map[string]string{"election": "500ms", "heartbeat": "100ms"}
	}
	if o.Configure != nil {
		o.Configure(x, file)
	}
	return file
}
