package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/kubeapi"
	"weida/internal/lists"
)

// checksumAnnotation has values.Checksum on both StatefulSets.
const checksumAnnotation = "weida/checksum"

// nodeContainer is the name of the container that runs a node.
const nodeContainer = "weida"

// finalError ends Sync. After any other error, it tries again.
type finalError struct{ error }

// syncRun is one run of Sync.
type syncRun struct {
	*Release
	applied  bool      // the StatefulSets have had the values
	mounted  bool      // the objects that the pods need have existed
	inSyncAt time.Time // when the cluster was last in sync, or a pod was last replaced
}

// Sync makes the cluster match the values. It returns when every pod is up to date, and the cluster is in sync.
func (r *Release) Sync(ctx context.Context) error {
	s := &syncRun{Release: r, inSyncAt: time.Now()}
	permittedAt := time.Now()
	err := r.until(ctx, func() (string, error) {
		reason, err := s.step(ctx)
		if !kubeapi.HasStatus(err, http.StatusUnauthorized) && !kubeapi.HasStatus(err, http.StatusForbidden) {
			permittedAt = time.Now()
		}
		switch {
		case err == nil || errors.As(err, new(finalError)):
			return reason, err
		case time.Since(permittedAt) > time.Minute:
			return "", fmt.Errorf("%w; the release may have been uninstalled", err)
		}
		return wording.Error(err), nil
	})
	if err != nil {
		return err
	}
	r.say("every pod is up to date, and the cluster is in sync")
	serves, err := r.loadBackup(ctx)
	if err != nil || !serves {
		return err
	}
	return r.applyManifests(ctx)
}

// step does what can be done now, and returns what it waits for.
func (s *syncRun) step(ctx context.Context) (reason string, err error) {
	o := observation{nodes: s.nodes(), admin: s.adminPod()}
	if o.revision, err = s.revision(ctx, s.Name); err != nil {
		return "", err
	}
	if o.adminRevision, err = s.revision(ctx, s.Name+"-admin"); err != nil {
		return "", err
	}
	s.applied = true
	if !s.mounted {
		if reason, err := s.awaitedMount(ctx); reason != "" || err != nil {
			return reason, err
		}
		s.mounted = true
	}
	if err := s.loadAdmin(ctx); err != nil {
		return "", err
	}
	cluster, statusErr := statusOf(ctx, s.cluster())
	if o.pods, err = s.pods(ctx); err != nil {
		return "", err
	}
	if statusErr == nil {
		o.status = &cluster.ClusterStatus
		if err := s.syncMembers(ctx, &o); err != nil {
			return "", err
		}
	}
	if o.inSync() {
		s.inSyncAt = time.Now()
	}
	o.outOfSync = time.Since(s.inSyncAt)
	return s.act(ctx, &o)
}

// revision returns the revision that the pods of a StatefulSet should have.
func (s *syncRun) revision(ctx context.Context, name string) (string, error) {
	set, err := s.kube.StatefulSet(ctx, name)
	if err != nil {
		return "", err
	}
	hasValues := set != nil && set.Metadata.Annotations[checksumAnnotation] == s.Checksum
	switch {
	case !hasValues && s.applied:
		return "", finalError{errors.New("the release was changed or uninstalled meanwhile; this job has stopped")}
	case !hasValues || set.Status.ObservedGeneration < set.Metadata.Generation:
		return "", fmt.Errorf("the StatefulSet %s does not have these values yet", name)
	}
	return set.Status.UpdateRevision, nil
}

// pods returns the pods of the release by name.
func (r *Release) pods(ctx context.Context) (map[string]*kubeapi.Pod, error) {
	list, err := r.kube.Pods(ctx, partOfLabel+"="+r.Name)
	byName := make(map[string]*kubeapi.Pod)
	for i := range list {
		byName[list[i].Metadata.Name] = &list[i]
	}
	return byName, err
}

// syncMembers adds the nodes that are no members, and brings the Secrets up to date.
func (s *syncRun) syncMembers(ctx context.Context, o *observation) error {
	if len(o.status.Nodes) == 0 {
		return nil
	}
	if len(o.status.Nodes) == 1 && s.Replicas > 1 && lists.Count(o.nodes, o.scheduled) < control.ReplicasDefault {
		return nil // a second member would wait for a third for ever
	}
	for _, node := range o.nodes {
		if err := s.syncMember(ctx, o, node); err != nil {
			return fmt.Errorf("%s: %w", node, err)
		}
	}
	return s.saveMembers(ctx, o.status.Nodes)
}

// syncMember adds a node only once a machine has taken its pod. Until then, `replicas` can be lowered again.
func (s *syncRun) syncMember(ctx context.Context, o *observation, node string) error {
	m, pod := memberOf(o.status.Nodes, node), o.pods[node]
	secret, err := s.kube.Secret(ctx, node)
	if err != nil {
		return err
	}
	verb := control.NodeAdd
	switch {
	case m == nil && !o.scheduled(node):
		return nil
	case m == nil:
	case !hasStarted(m) && folder(secret.Data).fingerprint() != m.Spec.Fingerprint:
		verb = control.NodeReplace // an interrupted run has lost the key
	case !secret.Exists():
		return s.rebuildFolder(ctx, secret, o.status.Nodes)
	case m.Status.State == control.NodeRemoving:
		return errors.New("it is leaving the cluster, and is then added again")
	case secret.Data[leavingFile] != nil:
		return s.undrain(ctx, secret)
	default:
		return s.markStarted(ctx, secret, m)
	}
	hadFolder := secret.Data[nodeFile] != nil
	if err := s.enrol(ctx, secret, verb, false); err != nil {
		return err
	}
	s.say("added " + node)
	if hadFolder && pod != nil { // the pod has the former key
		delete(o.pods, node)
		return s.kube.DeletePod(ctx, pod)
	}
	return nil
}

// act replaces the next pod, and returns what it waits for.
func (s *syncRun) act(ctx context.Context, o *observation) (reason string, err error) {
	next := o.next()
	if next.failure != "" {
		return "", finalError{fmt.Errorf("%s\nno other pod was replaced; correct the values, or run `helm rollback`",
			next.failure)}
	}
	for _, pod := range next.candidates {
		if next.needsCheck {
			if reason, err = s.cannotStop(ctx, pod.Metadata.Name); reason != "" || err != nil {
				continue
			}
		}
		remove := s.kube.DeletePod
		if next.evict {
			remove = s.kube.EvictPod
		}
		err := remove(ctx, pod)
		if kubeapi.HasStatus(err, http.StatusTooManyRequests) {
			return "the disruption budget keeps " + pod.Metadata.Name, nil
		}
		s.inSyncAt = time.Now()
		return "the pod " + pod.Metadata.Name + " is being replaced", err
	}
	if next.wait != "" {
		return next.wait, nil
	}
	return reason, err
}

// cannotStop returns why a group needs a node now, or "".
func (s *syncRun) cannotStop(ctx context.Context, node string) (string, error) {
	api, err := s.cluster().Admin()
	if err != nil {
		return "", err
	}
	defer api.Close()
	verdict, err := api.Check(ctx, status.CheckCanStop, node)
	if err != nil || verdict.OK {
		return "", err
	}
	return fmt.Sprintf("%s cannot stop: %s: %s", node, verdict.Findings[0].Group, verdict.Findings[0].Why), nil
}
