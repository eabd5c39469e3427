package kubernetes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"weida/broker/api/wording"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/internal/lists"
)

// InitNode writes the folder with which a node starts. It waits until Sync has added a new node to the cluster. zone is
// that of the pod's machine, or "".
func (r *Release) InitNode(ctx context.Context, node, zone string) error {
	f, err := r.awaitFolder(ctx, node)
	if err != nil {
		return err
	}
	stored, err := r.storedFile(f)
	if err != nil {
		return err
	}
	if err := r.checkVolume(f, &stored); err != nil {
		return err
	}
	file, err := r.nodeFile(&stored)
	if err != nil {
		return err
	}
	if i, _ := r.ordinal(node); i < len(r.Zones) {
		zone = r.Zones[i]
	}
	file.Zone = cmp.Or(zone, stored.Zone)
	if err := f.write(r.paths.Node); err != nil {
		return err
	}
	if err := nodefile.Write(filepath.Join(r.paths.Node, nodeFile), file); err != nil {
		return err
	}
	return r.until(ctx, func() (string, error) { return r.keptStopped(ctx, node), nil })
}

// checkVolume refuses a volume that is not the node's. It lets a new member move the data of any former one aside.
func (r *Release) checkVolume(f folder, stored *nodefile.File) error {
	node, replace := stored.Name, r.command("kubernetes replace "+stored.Name)
	_, err := os.Stat(filepath.Join(r.paths.Data, "groups"))
	if errors.Is(err, fs.ErrNotExist) && (f.started() || stored.Key == "") {
		return exit.Errorf(exit.Displaced, "%s has run before, but its volume is empty; nothing was started; if the "+
			"volume is lost, run %s; if all volumes are lost, uninstall the release, delete its claims, and install it "+
			"with the value restore", node, replace)
	}
	key, _ := os.ReadFile(filepath.Join(r.paths.Data, nodeKey+nodefile.KeySuffix)) // the node reports a damaged one
	owner := folder{nodeKey + nodefile.KeySuffix: key}.fingerprint()
	if owner == "" || stored.Key == "" || owner == f.fingerprint() {
		return nil
	}
	peer := lists.First(stored.Peers(), func(s nodefile.Seed) bool { return s.Fingerprint == owner })
	if stored.Join != nil && !f.started() && peer.Name == "" {
		stored.Join.Replaces = owner
		return nil
	}
	return exit.Errorf(exit.Displaced, "the volume of %s has the data of %s; nothing was started; if volumes or Secrets "+
		"were mixed up, put them back; if only the Secret is out of date, delete it, and run helm upgrade; to give this "+
		"data up, run %s", node, cmp.Or(peer.Name, "another key"), replace)
}

// stoppedLabel, on a node's Secret, keeps its next pod in the init container. The operator can then run the commands
// there that need a stopped node.
const stoppedLabel = "weida/stopped"

// keptStopped returns why the node must not start yet, or "".
func (r *Release) keptStopped(ctx context.Context, node string) string {
	s, err := r.kube.Secret(ctx, node)
	switch {
	case err != nil:
		return wording.Error(err)
	case s.Metadata.Labels[stoppedLabel] == "true":
		return "the Secret " + node + " has the label " + stoppedLabel
	}
	return ""
}

func (r *Release) awaitFolder(ctx context.Context, node string) (f folder, err error) {
	err = r.until(ctx, func() (string, error) {
		s, err := r.kube.Secret(ctx, node)
		if err != nil {
			return wording.Error(err), nil
		}
		f = s.Data
		if f.paused() {
			return "an upgrade is under way, and the last pod of " + node + " has crashed", nil
		}
		if f[nodeFile] == nil {
			return node + " is no member of the cluster; a helm upgrade with enough replicas adds it", nil
		}
		return "", nil
	})
	return f, err
}

// storedFile returns the node file in a node's folder, also that of a removed node.
func (r *Release) storedFile(f folder) (file nodefile.File, err error) {
	text := f[nodeFile]
	if text == nil {
		text = f[removedFile]
	}
	return file, nodefile.Decode(nodeFile, text, &file)
}

// nodeFile returns the settings of the values with the identity from a stored file.
func (r *Release) nodeFile(stored *nodefile.File) (f nodefile.File, err error) {
	if err := nodefile.Decode("the value config", r.Config, &f); err != nil {
		return f, err
	}
	f.Name, f.Key, f.Advertise, f.Trust = stored.Name, stored.Key, stored.Advertise, stored.Trust
	f.Seeds, f.Cluster, f.Number, f.Join = stored.Seeds, stored.Cluster, stored.Number, stored.Join
	return f, nil
}

// fingerprint returns that of the key in a node's folder, or "" if it has no usable key.
func (f folder) fingerprint() string {
	key, err := endpoint.ParseKey(f[nodeKey+nodefile.KeySuffix])
	if err != nil {
		return ""
	}
	public, _ := x509.MarshalPKIXPublicKey(key.Public()) // it knows every type of key that ParseKey returns
	return endpoint.Fingerprint(sha256.Sum256(public)).String()
}

// checkConfig refuses settings with which no node would start.
func (r *Release) checkConfig() error {
	file, err := r.nodeFile(&nodefile.File{Name: r.node(0), Key: nodeKey + nodefile.KeySuffix})
	if err != nil {
		return err
	}
	file.Data = r.paths.Data
	if _, err := file.Validate(filepath.Join(r.paths.Node, nodeFile)); err != nil {
		return fmt.Errorf("the value config: %w", err)
	}
	return nil
}
