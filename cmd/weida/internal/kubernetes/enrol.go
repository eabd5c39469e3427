package kubernetes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/kubeapi"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/setup"
	"weida/internal/lists"
	"weida/internal/text/input/document"
)

func memberOf(members []status.Member, node string) *status.Member {
	return lists.Find(members, func(m *status.Member) bool { return m.Metadata.Name == node })
}

// hasStarted reports whether a member has run with its present key.
func hasStarted(m *status.Member) bool { return m.Status.Disk != "" }

// enrol adds or replaces a member, and stores its new folder in its Secret.
func (r *Release) enrol(ctx context.Context, s *kubeapi.Secret, verb control.Verb, force bool) error {
	node := s.Metadata.Name
	out, err := os.MkdirTemp(r.scratch, "")
	if err != nil {
		return err
	}
	// A control leader that is replaced gives no answer. The key stays in out, so a repeat finds out what has happened.
	var unsureSince time.Time
	err = r.until(ctx, func() (string, error) {
		e := setup.Enrolment{Verb: verb, Force: force, Layout: &setup.Layout{Out: out, HTTPS: setup.HTTPSLayout{Off: true}}}
		err := e.Prepare(ctx, r.cluster(), node+"="+r.address(node))
		if err == nil {
			_, err = e.Run(ctx)
		}
		if unsureSince.IsZero() && exit.Status(err) == exit.Indeterminate {
			unsureSince = time.Now()
		}
		if err != nil && time.Since(unsureSince) < time.Minute {
			return wording.Error(err), nil
		}
		return "", err
	})
	if err != nil {
		return err
	}
	f, err := readFolder(filepath.Join(out, node))
	if err != nil {
		return err
	}
	return r.saveNode(ctx, s, f)
}

// rebuildFolder writes the lost Secret of a member. It has no key, so the node takes the one on its volume.
func (r *Release) rebuildFolder(ctx context.Context, s *kubeapi.Secret, members []status.Member) error {
	api, err := r.cluster().Admin()
	if err != nil {
		return err
	}
	defer api.Close()
	settings, err := api.JoinSettings(ctx)
	if err != nil {
		return err
	}
	node := s.Metadata.Name
	file := nodefile.File{
		Name: node, Advertise: r.address(node), Number: memberOf(members, node).Number(),
		Join: &nodefile.Join{Cluster: settings.Cluster},
	}
	for i := range members {
		m := &members[i]
		file.Join.Members = append(file.Join.Members, nodefile.Member{
			Name: m.Metadata.Name, Number: m.Number(), Address: m.Spec.Address, Fingerprint: m.Spec.Fingerprint,
		})
	}
	for _, t := range settings.Trust {
		file.Trust = append(file.Trust, nodefile.TrustedKey(t))
	}
	text, err := document.Marshal(file)
	if err != nil {
		return err
	}
	r.say("the Secret " + node + " was missing; the node uses the key on its volume")
	return r.saveNode(ctx, s, folder{nodeFile: text})
}

// markStarted records that a member has run. From then on it refuses an empty volume, on which it could found a second
// cluster.
func (r *Release) markStarted(ctx context.Context, s *kubeapi.Secret, m *status.Member) error {
	f := folder(s.Data)
	if f.started() || !hasStarted(m) || f.fingerprint() != m.Spec.Fingerprint {
		return nil
	}
	return r.save(ctx, s, f.with(startedFile, f[nodeCert]))
}

// ReplaceOptions are the choices of Replace.
type ReplaceOptions struct {
	NewVolume bool // delete the node's claim
	Force     bool // as for `weida node replace`
}

// Replace gives a node whose volume is lost a new key and a new pod, and waits until it runs.
func (r *Release) Replace(ctx context.Context, node string, o ReplaceOptions) error {
	if _, ok := r.ordinal(node); !ok {
		return fmt.Errorf("%q is not the name of a node, such as %s; nothing was changed", node, r.node(0))
	}
	if err := r.loadAdmin(ctx); err != nil {
		return err
	}
	s, err := r.kube.Secret(ctx, node)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if err := r.enrol(ctx, s, control.NodeReplace, o.Force); err != nil {
		return err
	}
	r.say(node + " has a new key")
	if o.NewVolume {
		if err := r.kube.DeleteClaim(ctx, claimPrefix+node); err != nil {
			return err
		}
	}
	pods, err := r.pods(ctx)
	if err == nil && pods[node] != nil {
		err = r.kube.DeletePod(ctx, pods[node])
	}
	if err != nil {
		return fmt.Errorf("%w; delete the pod %s yourself", err, node)
	}
	if err := r.until(ctx, func() (string, error) { return r.recordStart(ctx, s) }); err != nil {
		return err
	}
	r.say(node + " runs, and gets its replicas from the others")
	return nil
}

// recordStart updates the Secrets if a replaced node has started. Otherwise it returns what the node waits for.
func (r *Release) recordStart(ctx context.Context, s *kubeapi.Secret) (reason string, _ error) {
	node := s.Metadata.Name
	c, err := statusOf(ctx, r.cluster())
	if err != nil {
		return wording.Error(err), nil
	}
	m := memberOf(c.Nodes, node)
	if m == nil || !hasStarted(m) || m.Spec.Fingerprint != folder(s.Data).fingerprint() {
		pods, _ := r.pods(ctx) // only for the reason
		return awaitReplacement(node, pods[node])
	}
	if err := r.markStarted(ctx, s, m); err != nil {
		return "", err
	}
	return "", r.saveMembers(ctx, c.Nodes)
}

// awaitReplacement returns what the new pod of a replaced node waits for, or an error if it fails. p may be nil.
func awaitReplacement(node string, p *kubeapi.Pod) (reason string, _ error) {
	if p == nil || p.Terminating() || p.Failure() == "" {
		return podWait(node, p), nil
	}
	return "", fmt.Errorf("the pod %s does not start: %s\nif its volume is the cause, run the command again with "+
		"--new-volume", node, p.Failure())
}
