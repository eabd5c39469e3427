package client

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"weida/broker/endpoint"
	"weida/fsync"
	"weida/internal/text/input"
	"weida/internal/text/input/document"
	"weida/internal/text/spelling"
)

// ContextFile is the content of a context file, which tells a client where the nodes are and which key to use.
type ContextFile struct {
	Addresses []string `yaml:"addresses"`        // HOST:PORT of the nodes' messaging ports
	Nodes     []string `yaml:"nodes"`            // fingerprints of the nodes' keys
	Admin     string   `yaml:"admin,omitempty"`  // URL of a node's admin API
	Admins    []string `yaml:"admins,omitempty"` // tried in turn if Admin does not answer
	Keys      string   `yaml:"keys"`             // directory of the client's key, relative to the file
	Name      string   `yaml:"name"`             // the key is the file NAME.key in that directory
}

const contextFileMax = 1 << 20

// ContextPath returns path, or if it is empty $WEIDA_CONTEXT, or else the file that `weida dev` writes by default. For
// a folder it returns the context.yaml in it.
func ContextPath(path string) string {
	path = cmp.Or(path, os.Getenv("WEIDA_CONTEXT"), filepath.Join("weida-dev", "context.yaml"))
	inside := filepath.Join(path, "context.yaml")
	if _, err := fsync.Mode(inside); err == nil {
		return inside
	}
	return path
}

// ReadContext reads a context file. An unknown key is an error. If the file does not exist, the error matches
// fs.ErrNotExist.
func ReadContext(path string) (ContextFile, error) {
	var c ContextFile
	b, err := input.ReadFile(path, contextFileMax)
	if err != nil {
		return c, err
	}
	doc, err := document.Only(b)
	if err == nil {
		err = document.Schema{Tag: "yaml"}.Decode(doc, &c)
	}
	if err != nil {
		return ContextFile{}, fmt.Errorf("%s: %w%s", path, err, nearestContextKey(err))
	}
	return c, nil
}

// nearestContextKey returns a hint if err is about an unknown key that resembles a known one.
func nearestContextKey(err error) string {
	known := []string{"addresses", "nodes", "admin", "admins", "keys", "name"}
	if e, ok := errors.AsType[*document.Error](err); ok && e.UnknownField != "" {
		if i := spelling.Nearest(e.UnknownField, known); i >= 0 {
			return fmt.Sprintf("\ndid you mean %q?", known[i])
		}
	}
	return ""
}

// Marshal returns the text of the file. Keys is written with forward slashes, which every system reads.
func (c ContextFile) Marshal() ([]byte, error) {
	c.Keys = filepath.ToSlash(c.Keys)
	return document.Marshal(c)
}

// Write stores the file at path atomically, with mode 0600. It replaces an existing file. The directory must exist.
func (c ContextFile) Write(path string) error {
	b, err := c.Marshal()
	if err != nil {
		return err
	}
	return fsync.WriteFileAtomic(fsync.OS(), filepath.Dir(path), filepath.Base(path), b)
}

// KeyDir returns the directory of the client's key for a context file at path.
func (c ContextFile) KeyDir(path string) string {
	if filepath.IsAbs(c.Keys) {
		return c.Keys
	}
	return filepath.Join(filepath.Dir(path), c.Keys)
}

// Options loads the client's key and returns the options for Dial. The path is that of the context file. Options never
// creates a key, because no node would trust it.
func (c ContextFile) Options(path string) (Options, error) {
	roles := make(map[endpoint.Fingerprint]endpoint.Role)
	for _, s := range c.Nodes {
		f, err := endpoint.ParseFingerprint(s)
		if err != nil {
			return Options{}, fmt.Errorf("%s: nodes: %w", path, err)
		}
		roles[f] = endpoint.RoleNode
	}
	if c.Name == "" {
		return Options{}, fmt.Errorf("%s: name is missing: set it to the name of the client key; nothing was sent", path)
	}
	if _, err := fsync.Mode(filepath.Join(c.KeyDir(path), c.Name+".key")); err != nil {
		hint := ""
		if errors.Is(err, fs.ErrNotExist) {
			hint = ", or create the key with `weida key new`"
		}
		return Options{}, fmt.Errorf("%s names a key that cannot be used: %w; nothing was sent; check its keys "+
			"and name fields%s", path, err, hint)
	}
	id, err := endpoint.LoadOrCreateIdentity(fsync.OS(), c.KeyDir(path), c.Name)
	if err != nil {
		return Options{}, err
	}
	return Options{Addrs: c.Addresses, Identity: id, Trust: endpoint.NewTrust(roles), Members: c.Members(path)}, nil
}
