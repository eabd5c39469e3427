package doctor

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"time"
)

// Bundle holds the inputs of a diagnostics archive. Only Report is required.
type Bundle struct {
	Report *Report // for the same target
	// Node is the parsed node file, which has only known keys and no comments. Nil omits it.
	Node any
	// Ask sends a read-only request to the node's admin port. It is nil if no port is known.
	Ask func(ctx context.Context, method, path string, q url.Values, body []byte) ([]byte, error)
	// Logs are files that hold what nodes wrote to standard error.
	Logs []string
	// Progress, if not nil, is called with each step.
	Progress func(string)
}

// Contents says what is in an archive and what is not.
type Contents struct {
	In  []Entry `json:"in"`
	Out []Left  `json:"out"`
}

// Entry is one file of an archive.
type Entry struct {
	Name  string `json:"name"`
	What  string `json:"what"`
	Bytes int    `json:"bytes"`

	data []byte
}

// Left is something omitted from an archive, with the reason.
type Left struct {
	What string `json:"what"`
	Why  string `json:"why"`
}

// never lists what every archive omits.
var never = []Left{
	{"private keys, and the credential files of connectors", "secret"},
	{"message bodies, and the logs and snapshots that hold them", "secret; sizes and names of files are there"},
	{"producer and subscription ids, headers of messages", "they belong to those who chose them"},
	{"comments of the node file, names of files that the store does not know", "they may contain anything"},
	{"values of connector policies, and quoted text in error messages", "they may be passwords"},
	{"environment and command line of processes", "they may hold passwords"},
}

// bundleDir is the directory in the archive.
const bundleDir = "weida-bundle"

// fileMax limits one file of an archive, in bytes. A larger file is omitted entirely.
const fileMax = 64 << 20

// errNone explains why a source is not available.
type errNone string

func (e errNone) Error() string { return string(e) }

const errOtherHost = errNone("the bundle was made on another host; make one on the node with --config")

// source produces one redacted file of an archive.
type source struct {
	name, what string
	get        func(context.Context, *Bundle) ([]byte, error)
}

var sources = []source{
	{"doctor.txt", "what the doctor found", doctorText},
	{"doctor.json", "the same as JSON, with the underlying facts", doctorJSON},
	{"node.yaml", "the node file, known keys only", nodeFile},
	{"version.json", "version of the running node", ask[versionDoc]("/version")},
	{"status.json", "nodes and groups, as `weida status -o " +
		"json`", ask[clusterDoc]("/v1/cluster")},
	{"node-status.json", "summary of this node", ask[statusDoc]("/v1/status")},
	{"groups.json", "what this node knows of its groups", ask[factsDoc]("/v1/local/groups")},
	{"quorum.json", "leaders and voters, as `weida quorum describe -o json`", quorum},
	{"nodes.json", "the members of the cluster", ask[nodesDoc]("/v1/nodes")},
	{"pools.json", "the registry: pools", ask[poolsDoc]("/v1/pools")},
	{"queues.json", "the registry: queues", ask[queuesDoc]("/v1/queues")},
	{"exchanges.json", "the registry: exchanges", ask[exchangesDoc]("/v1/exchanges")},
	{"bindings.json", "the registry: bindings", bindings},
	{"connectors.json", "the registry: connectors", ask[connectorsDoc]("/v1/connectors")},
	{"metrics.txt", "metrics, sums over all queues", metrics},
	{"goroutines.txt", "the node's goroutine stacks", goroutines},
	{"files.txt", "names and sizes of the data directory's files", files},
	{"kernel.txt", "kernel, memory and settings of this machine", kernelFacts},
	{"log.txt", "ends of logs", logs},
}

// Write collects the archive and writes it to w. Sources that fail are listed as omitted. It returns an error only if
// writing fails or ctx ends.
func (b *Bundle) Write(ctx context.Context, w io.Writer) (*Contents, error) {
	c := &Contents{}
	secrets := secretsOf(b.Report.Facts.Data)
	for _, s := range sources {
		if b.Progress != nil {
			b.Progress("gathering " + s.name)
		}
		data, err := s.get(ctx, b)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		switch {
		case err == nil && len(data) > fileMax:
			err = fmt.Errorf("it has more than %s", size(fileMax))
		case err == nil && secrets.in(data):
			err = errors.New("a private key was found in it")
		}
		if err != nil {
			c.Out = append(c.Out, Left{s.name + ", " + s.what, scrub(err.Error())})
			continue
		}
		c.In = append(c.In, Entry{Name: s.name, What: s.what, Bytes: len(data), data: data})
	}
	if b.Progress != nil {
		b.Progress("")
	}
	c.Out = append(c.Out, never...)
	list := c.Text()
	c.In = append(c.In, Entry{Name: "CONTENTS.txt", What: "this list", Bytes: len(list), data: list})
	return c, writeTar(w, c.In, b.Report.Facts.At)
}

// Text formats the contents for a terminal.
func (c *Contents) Text() []byte {
	var b bytes.Buffer
	longest := 0
	for _, e := range c.In {
		longest = max(longest, len(e.Name))
	}
	b.WriteString("In it:\n")
	for _, e := range c.In {
		fmt.Fprintf(&b, "  %-*s  %10s  %s\n", longest, e.Name, size(uint64(e.Bytes)), e.What)
	}
	b.WriteString("\nLeft out:\n")
	for _, l := range c.Out {
		fmt.Fprintf(&b, "  %s: %s\n", l.What, l.Why)
	}
	b.WriteString("\nNames of resources and nodes, keys of bindings, addresses, fingerprints and paths are in it: " +
		"review it before you send it.\n")
	return b.Bytes()
}

func writeTar(w io.Writer, entries []Entry, at time.Time) error {
	z := gzip.NewWriter(w)
	t := tar.NewWriter(z)
	for _, e := range entries {
		err := t.WriteHeader(&tar.Header{
			Name: bundleDir + "/" + e.Name, Mode: 0o600, Size: int64(len(e.data)), ModTime: at, Format: tar.FormatPAX,
		})
		if err == nil {
			_, err = t.Write(e.data)
		}
		if err != nil {
			return err
		}
	}
	return cmp.Or(t.Close(), z.Close())
}
