package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/remote"
	"weida/fsync"
	"weida/internal/lists"
)

// Enrolment adds or replaces a member, and writes the folder with which it starts.
//
// The key is stored in a pending folder before the cluster hears of it. The folder gets its name once the change is
// committed and the node file is written. A rerun therefore finds the key of an interrupted run, and repeats a request
// that changes nothing.
type Enrolment struct {
	Verb   control.Verb // NodeAdd or NodeReplace
	Layout *Layout
	Change adminclient.ChangeOptions
	Force  bool

	api      *adminclient.Client
	settings *status.JoinSettings
	members  []status.Member
	node     plannedNode
	https    []status.HTTPSNode
	amqp     []status.AMQPNode
	ca       *authority // nil if the node gets no https port
	url      string     // of that port, once the folder is complete
}

// replacedFile, in a pending folder, holds the fingerprint that the member had before.
const replacedFile = "replaced"

func (e *Enrolment) folder() string { return filepath.Join(e.Layout.Out, e.node.name) }

func (e *Enrolment) pending() string { return filepath.Join(e.Layout.Out, "."+e.node.name+".pending") }

// member returns the member that has the node's name, or nil.
func (e *Enrolment) member() *status.Member {
	return lists.Find(e.members, func(n *status.Member) bool { return n.Metadata.Name == e.node.name })
}

// Prepare reads the argument NAME or NAME=HOST:PORT, and the cluster's settings and members. It changes nothing.
func (e *Enrolment) Prepare(ctx context.Context, cluster remote.Cluster, arg string) (err error) {
	if e.Verb == control.NodeAdd || strings.Contains(arg, "=") {
		e.node, err = parsePlannedNode(arg)
	} else {
		e.node.name, err = arg, checkFolderName(arg)
	}
	if err := cmp.Or(err, e.Layout.HTTPS.check(), e.Layout.checkZones()); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if e.api, err = cluster.Admin(); err != nil {
		return err
	}
	if err := e.readCluster(ctx); err != nil {
		return err
	}
	if list, err := e.api.AMQPConnections(ctx, "", ""); err == nil { // only for a warning
		e.amqp = list.Nodes
	}
	if m := e.member(); m != nil && m.Status.Zone != "" && len(e.Layout.Zones) == 0 {
		e.Layout.Zones = []string{m.Status.Zone}
	}
	if e.https, err = e.api.HTTPS(ctx); err != nil || e.Layout.HTTPS.Off {
		return err
	}
	if e.ca, err = findAuthority(adminDir(cluster), e.https); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if o := e.Layout.HTTPS; e.ca == nil && (o.Port != 0 || len(o.Names) > 0) {
		return noAuthority(adminDir(cluster))
	}
	return nil
}

// Enrolled is the result of an enrolment.
type Enrolled struct {
	Name, Host     string
	Folder, Config string
	Pending        string                // the folder that keeps the new key after an indeterminate result
	Members        int                   // of the cluster
	Node           *adminclient.Resource // nil after an error
	Unchanged      bool                  // an earlier run has done everything
	HTTPS          string                // the URL of the node's https port, or ""
	Others         []status.HTTPSNode    // the https ports of the members before the change

	lacksHTTPS bool // also in a dry run, which has no URL
}

// HTTPSWarning says how the node's https port differs from those of the other members, or is "".
func (e Enrolled) HTTPSWarning() string {
	for _, other := range e.Others {
		switch {
		case other.URL != "" && e.lacksHTTPS:
			return fmt.Sprintf("%s has no https port, because the folder of your context has no %s; run `%s tls issue "+
				"%[1]s` with the admin's folder, or set https and certificate in %[4]s", e.Name, authorityKeyName,
				wording.Self(), e.Config)
		case other.URL != "" && (other.Authority == "" || other.Proxied):
			return fmt.Sprintf("clients reach %s with a certificate of your own; set certificate or httpsAdvertise in %s "+
				"too, before you start the node", other.Name, e.Config)
		}
	}
	return ""
}

// NamesWarning names the hosts from --https-name that the certificates of other members have and the node's lack, or
// is "".
func (e *Enrolment) NamesWarning() string {
	if e.ca == nil {
		return ""
	}
	own := e.ca.record(e.node.name).Names
	if e.Change.DryRun && e.Layout.HTTPS.Names != nil { // a dry run records nothing
		own = e.Layout.HTTPS.Names
	}
	var lacking []string
	for i := range e.members {
		if name := e.members[i].Metadata.Name; name != e.node.name {
			lacking = lists.AppendNew(lacking, e.ca.record(name).Names...)
		}
	}
	lacking = slices.DeleteFunc(lacking, func(name string) bool {
		return name == e.node.address.Host || slices.Contains(own, name)
	})
	if len(lacking) == 0 {
		return ""
	}
	flags := "--https-name " + strings.Join(slices.Concat(own, lacking), " --https-name ")
	remedy := fmt.Sprintf("run `%s tls issue %s %s --out %s` before you copy its folder", wording.Self(), e.node.name,
		flags, wording.ShellQuote(e.Layout.Out))
	if e.Change.DryRun {
		remedy = "use " + flags
	}
	return fmt.Sprintf("the certificate of %s lacks %s, which other members have; if clients reach %[1]s by such a "+
		"name, %[3]s", e.node.name, wording.Join(lacking, "and"), remedy)
}

// amqpSection returns a listener like that of the member which answered, or nil.
func (e *Enrolment) amqpSection() *nodefile.AMQP {
	if e.settings.AMQP == nil {
		return nil
	}
	section, _ := amqpSection(e.node, *e.settings.AMQP, e.ca != nil) // AMQPWarning reports its absence
	return section
}

// ZoneWarning says that other members have a zone and the node's file has none, or is "".
func (e *Enrolment) ZoneWarning() string {
	hasZone := func(m status.Member) bool { return m.Status.Zone != "" }
	if len(e.Layout.Zones) > 0 || e.member() != nil || !slices.ContainsFunc(e.members, hasZone) {
		return ""
	}
	return e.node.name + " has no zone although other members have one, so it counts as alone in its own; set zone in " +
		"its node file before you start it"
}

// AMQPWarning says that another member has an AMQP listener and the node's file has none, or is "".
func (e *Enrolment) AMQPWarning() string {
	path := filepath.Join(e.folder(), nodeFileName)
	var f nodefile.File
	i := slices.IndexFunc(e.amqp, func(n status.AMQPNode) bool { return n.Listen != "" })
	if i < 0 || nodefile.Read(path, &f) == nil && f.AMQP != nil || e.Change.DryRun && e.amqpSection() != nil {
		return ""
	}
	return fmt.Sprintf("%s has no AMQP listener; to give it one, copy the section amqp from the node file of %s into %s, "+
		"and adjust amqp.listen", e.node.name, e.amqp[i].Node, path)
}

// Run makes the change. Its result is valid also after an error.
func (e *Enrolment) Run(ctx context.Context) (done Enrolled, err error) {
	done = Enrolled{
		Name: e.node.name, Folder: e.folder(), Config: filepath.Join(e.folder(), nodeFileName), Pending: e.pending(),
	}
	done.Unchanged, done.Node, err = e.enrol(ctx)
	done.Host, done.Members = e.node.address.Host, len(e.members)
	done.HTTPS, done.Others = e.url, e.https
	done.lacksHTTPS = e.url == "" && (e.ca == nil || !e.Change.DryRun)
	return done, err
}

// readCluster reads the settings and the members.
func (e *Enrolment) readCluster(ctx context.Context) (err error) {
	e.settings, err = e.api.JoinSettings(ctx)
	if err != nil {
		return err
	}
	if e.settings.Cluster == "" {
		return fmt.Errorf("the node at %s has no seeds, so no other node can join it; nothing was changed; create a "+
			"cluster with `%s init`", e.api.Address(), wording.Self())
	}
	e.members, err = e.api.Nodes(ctx)
	return err
}

func (e *Enrolment) enrol(ctx context.Context) (unchanged bool, it *adminclient.Resource, err error) {
	if e.Verb == control.NodeReplace && e.member() == nil {
		_, err := e.api.Get(ctx, control.KindNode, e.node.name) // the cluster's refusal has the code and the exit status
		return false, nil, cmp.Or(err, errors.New("the members have changed; run the command again"))
	}
	if err := e.checkAddress(); err != nil {
		return false, nil, fmt.Errorf("%w; nothing was changed", err)
	}
	if err := checkAbsent(e.folder()); err != nil {
		if !e.finished() {
			return false, nil, fmt.Errorf("%w; nothing was changed", err)
		}
		it, err = e.api.Get(ctx, control.KindNode, e.node.name)
		return true, it, err
	}
	if e.Change.DryRun {
		key, err := endpoint.NewIdentity(nodeKeyName)
		if err != nil {
			return false, nil, err
		}
		it, err = e.request(ctx, key.Fingerprint().String())
		return false, it, err
	}
	removeEmpty, err := makeOutDir(e.Layout.Out)
	defer removeEmpty()
	if err != nil {
		return false, nil, fmt.Errorf("%w; nothing was changed", err)
	}
	it, err = e.commit(ctx)
	return false, it, err
}

// checkAddress takes a replaced node's address from the cluster if none was given, and compares it with the others.
func (e *Enrolment) checkAddress() (err error) {
	if e.node.address.Host == "" {
		if e.node.address, err = nodefile.ParseAddress(e.member().Spec.Address); err != nil {
			return fmt.Errorf("the cluster has no usable address for %s; name it as %[1]s=HOST:PORT", e.node.name)
		}
	}
	others := slices.DeleteFunc(plannedMembers(e.members), func(n plannedNode) bool { return n.name == e.node.name })
	if err := e.Layout.check(e.node, others); err != nil || e.ca == nil {
		return err
	}
	if err := e.ca.checkFree(e.node, e.Layout.lastOffset(), others); err != nil {
		return err
	}
	_, err = e.ca.choosePort(e.node, e.Layout.HTTPS, others)
	return err
}

// plannedMembers returns the members that have a usable address.
func plannedMembers(members []status.Member) (nodes []plannedNode) {
	for i := range members {
		if address, err := nodefile.ParseAddress(members[i].Spec.Address); err == nil {
			nodes = append(nodes, plannedNode{members[i].Metadata.Name, address})
		}
	}
	return nodes
}

// finished reports whether the existing folder is the result of this same command. For a replacement, that holds only
// until the node has started, because its disk may have been lost since.
func (e *Enrolment) finished() bool {
	var f nodefile.File
	m := e.member()
	if m == nil || nodefile.Read(filepath.Join(e.folder(), nodeFileName), &f) != nil || f.Join == nil {
		return false
	}
	if _, port, err := net.SplitHostPort(f.HTTPS); err == nil {
		e.url = "https://" + net.JoinHostPort(e.node.address.Host, port)
	}
	key, err := LoadKey(e.folder(), nodeKeyName)
	return err == nil && key.Fingerprint().String() == m.Spec.Fingerprint && f.Advertise == e.node.address.String() &&
		(e.Verb == control.NodeAdd || m.Status.Disk == "")
}

// commit stores the key, changes the cluster and completes the folder.
func (e *Enrolment) commit(ctx context.Context) (*adminclient.Resource, error) {
	created, err := e.preparePending()
	if err != nil {
		return nil, fmt.Errorf("%w; nothing was changed", err)
	}
	key, err := LoadKey(e.pending(), nodeKeyName)
	if err != nil {
		return nil, fmt.Errorf("%s is incomplete; remove it, and run the command again: %w", e.pending(), err)
	}
	it, err := e.request(ctx, key.Fingerprint().String())
	if err != nil {
		if s := exit.Status(err); created && (s == exit.Refused || s == exit.Unreachable) {
			err = errors.Join(err, os.RemoveAll(e.pending()))
		}
		return nil, err
	}
	if err = e.readCluster(ctx); err == nil { // a cluster that has just started may have listed no members before
		err = e.complete(it.Metadata.UID, key.Fingerprint().String())
	}
	if err != nil {
		result := "added"
		if e.Verb == control.NodeReplace {
			result = "replaced"
		}
		return nil, fmt.Errorf("node/%s was %s, but its folder is not complete: %w; run the same command again",
			e.node.name, result, err)
	}
	return it, nil
}

// preparePending creates the pending folder, whole or not at all, unless an earlier run has left one.
func (e *Enrolment) preparePending() (created bool, err error) {
	if checkAbsent(e.pending()) != nil {
		return false, nil
	}
	stage, err := os.MkdirTemp(e.Layout.Out, ".weida-key-")
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(stage)) }()
	if _, err := makeKeyFolder(stage, nodeKeyName); err != nil {
		return false, err
	}
	if e.Verb == control.NodeReplace {
		if err := fsync.WriteFileAtomic(fsync.OS(), stage, replacedFile, []byte(e.member().Spec.Fingerprint)); err != nil {
			return false, err
		}
	}
	if err = moveFolder(stage, e.pending()); errors.Is(err, fs.ErrExist) {
		return false, fmt.Errorf("another weida command is writing %s", e.folder())
	}
	return true, err
}

func (e *Enrolment) request(ctx context.Context, key string) (_ *adminclient.Resource, err error) {
	o, address := e.Change, e.node.address.String()
	if m := e.member(); m != nil && m.Spec.Fingerprint == key {
		o.Expected = nil // this is a rerun, whose first run changed the version
	}
	var change *adminclient.NodeChange
	if e.Verb == control.NodeAdd {
		change, err = e.api.AddNode(ctx, e.node.name, key, address, o)
	} else {
		change, err = e.api.ReplaceNode(ctx, e.node.name, control.NodeSpec{Fingerprint: key, Address: address}, e.Force, o)
	}
	if err != nil {
		return nil, err
	}
	return change.Node, nil
}

// complete writes the node file and gives the folder its name.
func (e *Enrolment) complete(number uint64, key string) error {
	replaced, err := os.ReadFile(filepath.Join(e.pending(), replacedFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s, f := e.settings, e.Layout.file(e.node)
	f.Number, f.MessageMax = number, s.MessageMax
	f.Redo = slices.Contains(s.FileKeys, "redo") // the nodes of a cluster mostly have like volumes and like load
	f.Consensus = nodefile.Consensus{Election: s.Election, Heartbeat: s.Heartbeat, Streams: s.Streams}
	f.Join = &nodefile.Join{Cluster: s.Cluster, Replaces: string(replaced)}
	for i := range e.members {
		if m := &e.members[i]; m.Number() != number {
			f.Join.Members = append(f.Join.Members, nodefile.Member{
				Name: m.Metadata.Name, Number: m.Number(), Address: m.Spec.Address, Fingerprint: m.Spec.Fingerprint,
			})
		}
	}
	own := nodefile.Member{Name: f.Name, Number: number, Address: f.Advertise, Fingerprint: key}
	f.Join.Members = append(f.Join.Members, own)
	for _, t := range s.Trust {
		f.Trust = append(f.Trust, nodefile.TrustedKey(t))
	}
	if e.ca != nil {
		port, err := e.ca.issue(e.pending(), e.node, e.Layout.HTTPS, plannedMembers(e.members))
		if err != nil {
			return err
		}
		f.HTTPS, f.Issuer, e.url = port.Listen, issuerFileName, port.URL
	}
	f.AMQP = e.amqpSection()
	if len(e.Layout.Zones) > 0 {
		f.Zone = e.Layout.Zones[0]
	}
	if err := nodefile.Write(filepath.Join(e.pending(), nodeFileName), f); err != nil {
		return err
	}
	if err := moveFolder(e.pending(), e.folder()); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(e.folder(), replacedFile))
}
