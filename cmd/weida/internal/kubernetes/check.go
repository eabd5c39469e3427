package kubernetes

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/kubeapi"
	"weida/internal/host/certs"
)

// check returns the first reason for which the values cannot work.
func (r *Release) check(ctx context.Context, f *found, rollback bool) error {
	for _, check := range []func() error{
		r.checkConfig,
		func() error { return r.checkKeys(f) },
		func() error { return r.checkRestore(ctx, f) },
		func() error { return r.checkStaticFiles(f) },
		func() error { return r.checkReplicas(ctx, f) },
		func() error { return r.checkStorage(ctx) },
		func() error { return r.checkCertificate(ctx) },
	} {
		if err := check(); err != nil {
			return err
		}
	}
	if rollback {
		return nil
	}
	if !r.WaitForMounts {
		if err := r.checkMounts(ctx); err != nil {
			return err
		}
	}
	manifests, err := r.readManifests(ctx)
	if err == nil {
		err = checkDeadLetterQueues(manifests)
	}
	switch {
	case err != nil:
		return err
	case f.status != nil:
		return r.tryManifests(ctx, manifests, f.status)
	case !r.admin.Exists():
		return checkBoundQueues(manifests)
	}
	return nil
}

// checkFormerName refuses to begin an empty cluster beside the volumes that a subchart has under its former name.
func (r *Release) checkFormerName(claims []kubeapi.Claim) error {
	former := values{Name: r.FormerName}
	isFormer := func(c kubeapi.Claim) bool {
		_, ok := former.ordinal(strings.TrimPrefix(c.Metadata.Name, claimPrefix))
		return ok && c.Metadata.Labels["app.kubernetes.io/name"] == "weida"
	}
	if r.FormerName == "" || r.admin.Exists() || !slices.ContainsFunc(claims, isFormer) {
		return nil
	}
	return fmt.Errorf("the volumes of a cluster with the name %s exist; to keep it, set fullnameOverride to %[1]s; to "+
		"begin an empty cluster beside it, set fullnameOverride to %s", r.FormerName, r.Name)
}

// checkKeys refuses to make keys beside the volumes or the keys of a cluster, and to start nodes without theirs.
func (r *Release) checkKeys(f *found) error {
	madeByHand := func(s *kubeapi.Secret) bool { return s.Exists() && s.Metadata.Labels[partOfLabel] != r.Name }
	switch {
	case !r.admin.Exists() && len(f.claims) > 0:
		return fmt.Errorf("the volumes %s exist, but the Secret %s-admin with the keys of their cluster does not; put "+
			"the kept Secrets back; to begin an empty cluster, delete those claims", wording.Join(f.claims, "and"), r.Name)
	case !r.admin.Exists() && (f.started() || slices.ContainsFunc(f.secrets, madeByHand)):
		return fmt.Errorf("the Secret %s-admin is missing, although its nodes have Secrets; put it back; to begin an "+
			"empty cluster with new keys, delete the Secrets of %s", r.Name, wording.Join(r.nodes(), "and"))
	case !r.admin.Exists():
		return nil
	case r.admin.Data[authorityKey] == nil:
		return fmt.Errorf("the Secret %s-admin lacks %s; create it from all files of the admin's folder", r.Name,
			authorityKey)
	case !f.hasData && f.started() && r.Restore == "":
		return fmt.Errorf("this cluster has run before, but all its volumes are gone; set `restore` to bring it back "+
			"from a backup; to begin an empty cluster with new keys, run `kubectl delete secret -l %s=%s`", partOfLabel,
			r.Name)
	}
	if f.status != nil || r.restores(f) { // Sync writes a missing Secret again
		return nil
	}
	members, err := r.memberNames(f)
	for _, s := range f.secrets {
		if !s.Exists() && slices.Contains(members, s.Metadata.Name) {
			return fmt.Errorf("the Secret %s with the key of that node is missing; put it back", s.Metadata.Name)
		}
	}
	return err
}

// checkAddresses refuses volumes whose nodes know each other by other names.
func (r *Release) checkAddresses(f *found) error {
	for _, s := range f.secrets {
		node := s.Metadata.Name
		if s.Data[nodeFile] == nil {
			continue
		}
		stored, err := r.storedFile(s.Data)
		if err != nil {
			return fmt.Errorf("the Secret %s: %w", node, err)
		}
		if stored.Advertise != r.address(node) {
			return fmt.Errorf("%s is at %s, and would be at %s; use its namespace, and name its Service in "+
				"nodeService.name", node, stored.Advertise, r.address(node))
		}
	}
	return nil
}

// checkStaticFiles refuses to take over a node whose file has settings that the values lack.
func (r *Release) checkStaticFiles(f *found) error {
	for _, s := range f.secrets {
		if s.Data[nodeFile] == nil || s.Data[hostsFile] != nil {
			continue
		}
		stored, err := r.storedFile(s.Data)
		if err != nil {
			return err
		}
		file, err := r.nodeFile(&stored)
		if err != nil {
			return err
		}
		kept := append(file.Keys(), "firstStart", "zone", "issuer", "certificate.chain", "certificate.key")
		lacking := slices.DeleteFunc(stored.Keys(), func(key string) bool { return slices.Contains(kept, key) })
		if stored.Certificate != nil && r.Certificate == "" {
			return fmt.Errorf("%s has a certificate of your own; name its Secret in tls.secretName", s.Metadata.Name)
		}
		if len(lacking) > 0 {
			return fmt.Errorf("the node file in the Secret %s has %s; add that to the value config", s.Metadata.Name,
				wording.Join(lacking, "and"))
		}
	}
	return nil
}

// storageAnnotation has values.Storage on the StatefulSet.
const storageAnnotation = "weida/storage"

// checkStorage refuses a change of the volumes, which Kubernetes would refuse in the middle of the upgrade.
func (r *Release) checkStorage(ctx context.Context) error {
	set, err := r.kube.StatefulSet(ctx, r.Name)
	if set == nil || err != nil {
		return err
	}
	now, ok := set.Metadata.Annotations[storageAnnotation]
	remedy := fmt.Sprintf("run `kubectl delete statefulset %s --cascade=orphan` first, which leaves the pods running",
		r.Name)
	switch {
	case !ok:
		return fmt.Errorf("the StatefulSet %s is not from this chart; to take its nodes over, %s", r.Name, remedy)
	case now != r.Storage:
		return fmt.Errorf("storage: Kubernetes cannot change the volumes of a StatefulSet from %s to %s; %s; "+
			"only new claims get the new values, so resize the present ones yourself", now, r.Storage, remedy)
	}
	return nil
}

// checkCertificate refuses a certificate of the operator with which no node would start, if its Secret exists.
func (r *Release) checkCertificate(ctx context.Context) error {
	if r.Certificate == "" {
		return nil
	}
	s, err := r.kube.Secret(ctx, r.Certificate)
	if err != nil || !s.Exists() {
		return err
	}
	dir, err := r.copyOf(s.Data)
	if err != nil {
		return err
	}
	files := certs.Files{Chain: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key")}
	if _, err := certs.Open(files, time.Now); err != nil {
		return fmt.Errorf("tls.secretName: the Secret %s: %s", r.Certificate, strings.ReplaceAll(err.Error(), dir+"/", ""))
	}
	return nil
}
