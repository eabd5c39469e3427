package nodefile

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

	"weida/broker/endpoint"
)

// Check refuses a node file whose keys are invalid or contradict each other.
func (n *File) Check() error {
	_, err := n.TrustedKeys()
	if err := cmp.Or(err, n.checkSeeds(), n.checkJoin(), n.checkHTTPS()); err != nil {
		return err
	}
	if n.Key != "" && !strings.HasSuffix(n.Key, KeySuffix) {
		return fmt.Errorf("key: %q is not the path of a key file, whose name ends in %s", n.Key, KeySuffix)
	}
	if n.Advertise == "" {
		return nil
	}
	if _, err := ParseAddress(n.Advertise); err != nil {
		return fmt.Errorf("advertise: %w", err)
	}
	named := slices.ContainsFunc(n.Seeds, func(s Seed) bool { return s.Name == n.Name })
	if len(n.Seeds) > 0 && n.Number == 0 && !named {
		return fmt.Errorf("advertise: no seed is called %q; use the name of this node's seed, or give a node that joins "+
			"later its number", n.Name)
	}
	return nil
}

// checkSeeds rejects a list of two seeds, incomplete entries and duplicates. Whether this node is a seed depends on its
// key, and is checked later.
func (n *File) checkSeeds() error {
	if len(n.Seeds) == 2 {
		return errors.New("seeds: a cluster of two nodes is not supported, because it cannot survive the loss of either; " +
			"list one seed, or at least three")
	}
	seen := make(map[string]string)
	for i, s := range n.Seeds {
		at := fmt.Sprintf("seeds[%d]", i)
		if _, err := endpoint.ParseFingerprint(s.Fingerprint); err != nil {
			return fmt.Errorf("%s: %w", at, err)
		}
		if _, _, err := net.SplitHostPort(s.Address); err != nil {
			return fmt.Errorf("%s: address %q is not of the form HOST:PORT", at, s.Address)
		}
		if s.Name == "" {
			return fmt.Errorf("%s: name is missing", at)
		}
		for _, value := range []string{s.Name, s.Address, s.Fingerprint} {
			if other, twice := seen[value]; twice {
				return fmt.Errorf("%s: %q is already used in %s", at, value, other)
			}
			seen[value] = at
		}
	}
	return nil
}

func (n *File) checkJoin() error {
	switch {
	case n.Join == nil:
		return nil
	case len(n.Seeds) > 0:
		return errors.New("the file has both seeds and join; a node founds a cluster or joins one")
	case n.Number == 0:
		return errors.New("number is missing: a node with join needs the number that the cluster gave it")
	}
	for i, m := range n.Join.Members {
		if _, err := endpoint.ParseFingerprint(m.Fingerprint); err != nil {
			return fmt.Errorf("join.members[%d]: %w", i, err)
		}
	}
	return nil
}

// CheckConnectorDir refuses a connector directory in the data directory. The store would move it aside at each start,
// with the credentials and with the messages that sinks have written.
func (n *File) CheckConnectorDir(config, data string) error {
	dir := n.ConnectorDir(config)
	if dir == "" {
		return nil
	}
	dir, dirErr := filepath.Abs(dir)
	data, dataErr := filepath.Abs(data)
	if err := cmp.Or(dirErr, dataErr); err != nil {
		return err
	}
	if below, err := filepath.Rel(data, dir); err == nil && filepath.IsLocal(below) {
		return fmt.Errorf("connectors.dir: %s is in the data directory, which holds only the store; name a directory "+
			"outside it, such as %s-connectors", dir, data)
	}
	return nil
}

// checkNumericData stops a node from starting empty next to its own data. Earlier releases parsed `data: 01` as a
// number and stored the data in the directory 1.
func checkNumericData(config, data string) error {
	var earlier string
	if n, err := strconv.ParseInt(data, 0, 64); err == nil {
		earlier = fmt.Sprint(n)
	} else if f, err := strconv.ParseFloat(data, 64); err == nil {
		earlier = fmt.Sprint(f)
	} else {
		return nil
	}
	_, named := os.Stat(Beside(config, data))
	_, stored := os.Stat(filepath.Join(Beside(config, earlier), "LOCK"))
	if errors.Is(named, fs.ErrNotExist) && stored == nil {
		return fmt.Errorf("data: the directory %s does not exist, but %s holds a node's data, and earlier releases read "+
			"%[1]s as %[2]s; write `data: %[2]s` to keep that data, or create %[1]s to start without it", data, earlier)
	}
	return nil
}
