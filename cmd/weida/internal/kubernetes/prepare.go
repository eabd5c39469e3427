package kubernetes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/kubeapi"
	"weida/cmd/weida/internal/setup"
)

// found is what Prepare finds of an earlier installation.
type found struct {
	secrets  []*kubeapi.Secret    // of the nodes up to Replicas, also those that do not exist
	claims   []string             // of nodes, also of those that were removed
	hasData  bool                 // a node up to Replicas has a claim
	status   *adminclient.Cluster // nil if no node answers
	backupAt time.Time            // when the backup to restore was taken; zero if that is unknown
}

// started reports whether a node has run.
func (f *found) started() bool {
	return slices.ContainsFunc(f.secrets, func(s *kubeapi.Secret) bool { return folder(s.Data).started() })
}

// Prepare refuses values that cannot work, and then brings the Secrets and the members in line with them. Before a
// rollback it does not check the manifests, because they must not keep broken pods from being replaced.
func (r *Release) Prepare(ctx context.Context, rollback bool) error {
	f, err := r.find(ctx)
	if err == nil {
		err = r.check(ctx, f, rollback)
	}
	if err != nil && rollback {
		return fmt.Errorf("%s\nnothing was changed; Helm may now show this rollback as pending, and refuse upgrades; "+
			"`helm rollback` to the revision before it ends that, and an upgrade can then make the change", withoutState(err))
	}
	if err != nil {
		return fmt.Errorf("%s\nnothing was changed", withoutState(err))
	}
	switch {
	case !r.admin.Exists():
		err = r.makeKeys(ctx, f)
	case r.restores(f):
		err = r.renewCluster(ctx, f)
	default:
		err = r.saveIssuers(ctx, f)
	}
	if err == nil {
		err = r.saveConnect(ctx)
	}
	if err == nil && f.status != nil {
		err = r.removeNodes(ctx, f.status.Nodes)
	}
	if err != nil {
		return err
	}
	return r.pauseBrokenPods(ctx, f)
}

// withoutState removes what the errors about files say of the state, because Prepare says that once.
func withoutState(err error) string {
	return strings.NewReplacer("\nnothing was started or changed", "", "\nnothing was changed", "").Replace(err.Error())
}

func (r *Release) find(ctx context.Context) (*found, error) {
	f := new(found)
	if err := r.loadAdmin(ctx); err != nil {
		return nil, err
	}
	for _, node := range r.nodes() {
		s, err := r.kube.Secret(ctx, node)
		if err != nil {
			return nil, err
		}
		f.secrets = append(f.secrets, s)
	}
	claims, err := r.kube.Claims(ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range claims {
		node, isData := strings.CutPrefix(c.Metadata.Name, claimPrefix)
		if _, ok := r.ordinal(node); !ok || !isData {
			continue
		}
		if c.Spec.Volume == "" && r.Class != "" && c.Spec.Class != r.Class {
			return nil, fmt.Errorf("storage.className: the claim %s has the class %q, and has got no volume; uninstall the "+
				"release if it has never run, and delete that claim", c.Metadata.Name, c.Spec.Class)
		}
		f.claims = append(f.claims, c.Metadata.Name)
		f.hasData = f.hasData || slices.Contains(r.nodes(), node)
	}
	if err := r.checkFormerName(claims); err != nil {
		return nil, err
	}
	if !r.admin.Exists() || !f.hasData {
		return f, nil
	}
	if err := r.checkAddresses(f); err != nil { // the context may lead to another cluster
		return nil, err
	}
	if f.status, err = statusOf(ctx, r.cluster()); err != nil {
		r.say("no node answers, so the manifests are checked later: " + wording.Error(err))
	}
	return f, nil
}

// makeKeys writes the Secrets of a new cluster.
func (r *Release) makeKeys(ctx context.Context, f *found) error {
	out := filepath.Join(r.scratch, "new")
	if _, err := setup.Init(&setup.Layout{Out: out}, r.nodeArguments()); err != nil {
		return err
	}
	r.say("a new cluster gets its keys")
	return r.saveCluster(ctx, f, out)
}

// nodeArguments returns the nodes as `weida init` takes them.
func (r *Release) nodeArguments() (args []string) {
	for _, node := range r.nodes() {
		args = append(args, node+"="+r.address(node))
	}
	return args
}

// saveCluster stores the folders that init has written to dir. The admin's comes last, so its Secret exists only if all
// others do.
func (r *Release) saveCluster(ctx context.Context, f *found, dir string) error {
	admin, err := readFolder(filepath.Join(dir, adminFolder))
	if err != nil {
		return err
	}
	if err := os.RemoveAll(r.adminPath("")); err != nil {
		return err
	}
	if err := admin.write(r.adminPath("")); err != nil {
		return err
	}
	for _, s := range f.secrets {
		node, err := readFolder(filepath.Join(dir, s.Metadata.Name))
		if err != nil {
			return err
		}
		if err := r.saveNode(ctx, s, node); err != nil {
			return err
		}
	}
	return r.saveAdmin(ctx, admin)
}

// saveIssuers gives each node an issuer for the hosts of the values.
func (r *Release) saveIssuers(ctx context.Context, f *found) error {
	for _, s := range f.secrets {
		if s.Data[nodeFile] == nil {
			continue
		}
		if err := r.saveNode(ctx, s, s.Data); err != nil {
			return err
		}
	}
	return nil
}

// saveNode stores a node's folder with an issuer.
func (r *Release) saveNode(ctx context.Context, s *kubeapi.Secret, f folder) error {
	f, err := r.withIssuer(s.Metadata.Name, f)
	if err != nil {
		return err
	}
	return r.save(ctx, s, f)
}
