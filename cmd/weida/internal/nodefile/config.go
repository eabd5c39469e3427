package nodefile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"weida/broker/endpoint"
	"weida/internal/host/memory"
)

// Validate checks the node file at config, and returns its data directory.
func (n *File) Validate(config string) (data string, err error) {
	if err := n.Check(); err != nil {
		return "", err
	}
	if n.Memory != 0 && n.Memory < memory.Min {
		return "", fmt.Errorf("memory: %d bytes are too few for a node; write at least %dMiB, with the unit", n.Memory,
			memory.Min>>20)
	}
	if n.LogFormat != "" && n.LogFormat != "text" && n.LogFormat != "json" {
		return "", fmt.Errorf("logFormat: %.80q is neither text nor json", n.LogFormat)
	}
	if _, err := time.Parse(time.DateOnly, n.FirstStart); n.FirstStart != "" && err != nil {
		return "", fmt.Errorf("firstStart: %.80q is no day; write it as in 2030-01-31", n.FirstStart)
	}
	if data, err = n.DataDir(config); err != nil {
		return "", err
	}
	if err := n.CheckConnectorDir(config, data); err != nil {
		return "", err
	}
	if n.CloseIdleAfter != nil && *n.CloseIdleAfter == 0 {
		return "", errors.New("closeIdleAfter: 0s is below 2s; to keep replicas open, give a long time, such as 365d")
	}
	if n.FlushInterval != nil && *n.FlushInterval == 0 { // the broker checks the other values
		return "", errors.New("flushInterval: 0s is not between 100ms and 1m; to flush before every confirmation, give " +
			"the queue the durability flushed")
	}
	return data, nil
}

// The package's node file, and the $STATE_DIRECTORY of its unit.
const packagedConfig, packagedData = "/etc/weida/node.yaml", "/var/lib/weida"

// StoppedDataDir is DataDir for a command that runs outside of the node's unit. Nothing tells it where systemd has put
// the data.
func (n *File) StoppedDataDir(config string) (string, error) {
	data, err := n.DataDir(config)
	if path, absErr := filepath.Abs(config); absErr == nil && path == packagedConfig && n.Data == "" && !holdsNode(data) {
		return packagedData, nil
	}
	return data, err
}

// TrustedKeys returns the keys of the list `trust`.
func (n *File) TrustedKeys() (*endpoint.Trust, error) {
	roles := make(map[endpoint.Fingerprint]endpoint.Role)
	for i, e := range n.Trust {
		f, err := endpoint.ParseFingerprint(e.Fingerprint)
		if err != nil {
			return nil, fmt.Errorf("trust[%d]: %w", i, err)
		}
		role := endpoint.Role(e.Role)
		if !role.Valid() {
			return nil, fmt.Errorf("trust[%d]: role %q: the roles are client, admin and node", i, e.Role)
		}
		roles[f] = role
	}
	return endpoint.NewTrust(roles), nil
}

// ConnectorDir returns the directory of connector files, or "" if none is set.
func (n *File) ConnectorDir(config string) string {
	if n.Connectors == nil || n.Connectors.Dir == "" {
		return ""
	}
	return Beside(config, n.Connectors.Dir)
}

// KeyFile returns the path of the node's key, or "" if the node creates its own.
func (n *File) KeyFile(config string) string {
	if n.Key == "" {
		return ""
	}
	return Beside(config, n.Key)
}

// DataDir returns the data directory of the node file at config.
//
// A file without `key` has no default beside it. Its identity is in the data directory, so a forgotten `data` would
// start a different, empty node.
func (n *File) DataDir(config string) (string, error) {
	if n.Data != "" {
		return Beside(config, n.Data), checkNumericData(config, n.Data)
	}
	local := Beside(config, defaultData)
	state, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":") // systemd lists a unit's directories
	switch {
	case state == "" && n.Key == "":
		return "", errors.New("data is missing: set it to the data directory")
	case state == "":
		return local, nil
	case holdsNode(local) && !holdsNode(state):
		return "", fmt.Errorf("%s holds this node's data, but $STATE_DIRECTORY names %s, which holds none; move the "+
			"data there, or set `data` in the node file", local, state)
	}
	return state, nil
}

// holdsNode reports whether a node has run on a directory.
func holdsNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "groups"))
	return err == nil
}
