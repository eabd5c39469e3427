package setup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/durable"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/remote"
	"weida/fsync"
)

// Issuance writes issuers for members of a running cluster. It changes nothing in the cluster.
type Issuance struct {
	Out    string
	HTTPS  HTTPSLayout
	Nodes  []string // empty selects all members
	Create bool     // make the authority if the admin's folder has none
	Force  bool     // use that authority even if the nodes have another
}

// Issued is the result of an Issuance.
type Issued struct {
	CA      string       `json:"ca"`      // the path of the authority's certificate
	Created bool         `json:"created"` // the authority is new
	Nodes   []IssuedNode `json:"nodes"`
}

// IssuedNode is a member for which an issuer was written.
type IssuedNode struct {
	Name   string `json:"name"`
	Issuer string `json:"issuer"` // its path
	IssuedPort
	Serving  bool   `json:"serving"`          // the node has the port already, and uses an issuer
	OwnChain bool   `json:"ownChain"`         // the node serves the operator's certificate
	Config   string `json:"config,omitempty"` // the node file beside the issuer, if it has the port now
}

// Lines returns what a node file needs for the port.
func (n IssuedNode) Lines() string {
	return fmt.Sprintf("https: %q\nissuer: %s\n", n.Listen, issuerFileName)
}

// Run writes Out/NAME/issuer.pem for each node.
func (s *Issuance) Run(ctx context.Context, cluster remote.Cluster) (done Issued, err error) {
	if s.Out == "" {
		return done, errors.New("--out DIR is missing; nothing was changed")
	}
	if err := s.HTTPS.check(); err != nil {
		return done, fmt.Errorf("%w; nothing was changed", err)
	}
	api, err := cluster.Admin()
	if err != nil {
		return done, err
	}
	members, err := api.Nodes(ctx)
	if err != nil {
		return done, err
	}
	running, err := api.HTTPS(ctx)
	if err != nil {
		return done, err
	}
	chosen, err := s.choose(members)
	if err != nil {
		return done, err
	}
	ca, created, err := s.authority(adminDir(cluster), running)
	if err != nil {
		return done, err
	}
	done = Issued{CA: filepath.Join(ca.dir, authorityFileName), Created: created}
	for _, n := range chosen {
		dir := filepath.Join(s.Out, n.name)
		if err := durable.MakeDirs(dir); err != nil {
			return done, err
		}
		node := IssuedNode{Name: n.name, Issuer: filepath.Join(dir, issuerFileName)}
		if node.IssuedPort, err = ca.issue(dir, n, s.HTTPS, plannedMembers(members)); err != nil {
			return done, err
		}
		live := ca.live(n.name)
		node.Serving, node.OwnChain = live.Port == node.Port && live.Authority != "", live.URL != "" && live.Authority == ""
		if node.Config, err = addPort(filepath.Join(dir, nodeFileName), node); err != nil {
			return done, err
		}
		done.Nodes = append(done.Nodes, node)
	}
	return done, nil
}

// choose returns the members that get an issuer.
func (s *Issuance) choose(members []status.Member) (chosen []plannedNode, _ error) {
	var all []string
	for i := range members {
		all = append(all, members[i].Metadata.Name)
	}
	names, usable := s.Nodes, plannedMembers(members)
	if len(names) == 0 {
		names = all
	}
	if len(names) == 0 {
		return nil, exit.Errorf(exit.Refused, "the cluster lists no members yet; nothing was changed; run the command again")
	}
	for _, name := range names {
		i := slices.IndexFunc(usable, func(n plannedNode) bool { return n.name == name })
		switch {
		case !slices.Contains(all, name):
			return nil, exit.Errorf(exit.Refused, "the cluster has no node %q; nothing was changed; `%s get nodes` lists them",
				name, wording.Self())
		case i < 0:
			return nil, fmt.Errorf("the cluster has no usable address for %q; nothing was changed; set advertise in its "+
				"node file", name)
		}
		if err := checkFolderName(name); err != nil {
			return nil, fmt.Errorf("%w; nothing was changed", err)
		}
		chosen = append(chosen, usable[i])
	}
	return chosen, nil
}

// authority returns the authority in dir, and creates it if that is allowed.
func (s *Issuance) authority(dir string, running []status.HTTPSNode) (ca *authority, created bool, err error) {
	compared := running
	if s.Force {
		compared = nil
	}
	switch ca, err = findAuthority(dir, compared); {
	case err != nil || ca != nil:
	case !s.Create:
		return nil, false, noAuthority(dir)
	case len(status.Authorities(compared)) > 0:
		return nil, false, exit.Errorf(exit.Refused, "the cluster has an authority, and %s lacks its %s; nothing was "+
			"changed; use the admin's folder that has it; with --force, every HTTP client needs a new %s", dir,
			authorityKeyName, authorityFileName)
	default:
		created = true
		ca, err = createAuthority(dir)
	}
	if err != nil {
		return nil, false, fmt.Errorf("%w; nothing was changed", err)
	}
	ca.running = running
	return ca, created, nil
}

var listenLine = regexp.MustCompile(`(?m)^listen:`)

// addPort adds the https port to a node file, and keeps the rest of its text. It returns the path if the file has the
// port and the issuer afterwards, and "" if there is no such file or the operator has to edit it.
func addPort(path string, n IssuedNode) (string, error) {
	var f nodefile.File
	if checkAbsent(path) == nil || nodefile.Read(path, &f) != nil || f.Name != n.Name {
		return "", nil //nolint:nilerr // the operator is told which lines to add
	}
	if f.HTTPS == n.Listen && f.Issuer == issuerFileName {
		return path, nil
	}
	text, err := os.ReadFile(path)
	at := listenLine.FindIndex(text)
	if err != nil || at == nil || cmp.Or(f.HTTPS, f.Issuer) != "" {
		return "", err
	}
	lines := []byte(n.Lines())
	if bytes.Contains(text, []byte("\r\n")) {
		lines = bytes.ReplaceAll(lines, []byte("\n"), []byte("\r\n"))
	}
	return path, fsync.WriteFileAtomic(fsync.OS(), filepath.Dir(path), nodeFileName, slices.Insert(text, at[0], lines...))
}
