package kubernetes

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/manifest"
)

// readManifests returns the manifests with their passwords. It leaves out one whose password does not exist yet. The
// chart has turned each passwordSecret into a passwordFile of the form NAME/KEY.
func (r *Release) readManifests(ctx context.Context) (all []*adminclient.Manifest, _ error) {
	dir, err := r.copyOf(nil)
	if err != nil {
		return nil, err
	}
	awaited := make(map[string]bool)
	for _, used := range r.Secrets {
		s, err := r.kube.Secret(ctx, used.Name)
		if err != nil {
			return nil, err
		}
		if s.Data[used.Key] == nil {
			awaited[used.Name+"/"+used.Key] = true
		}
		if err := folder(s.Data).write(filepath.Join(dir, used.Name)); err != nil {
			return nil, err
		}
	}
	for i, text := range r.Manifests {
		var client struct{ Spec struct{ PasswordFile string } }
		if json.Unmarshal(text, &client) == nil && awaited[client.Spec.PasswordFile] {
			continue
		}
		name := fmt.Sprintf("manifests[%d]", i)
		if err := (folder{name: text}).write(dir); err != nil {
			return nil, err
		}
		some, err := manifest.Read([]string{filepath.Join(dir, name)})
		if err != nil {
			return nil, errors.New(strings.ReplaceAll(err.Error(), dir+"/", ""))
		}
		all = append(all, some...)
	}
	return all, nil
}

// tryManifests refuses manifests that do harm, or that the cluster would refuse. A cluster of an earlier version may
// lack their fields, so it is not asked.
func (r *Release) tryManifests(ctx context.Context, all []*adminclient.Manifest, c *adminclient.Cluster) error {
	api, err := r.cluster().Admin()
	if err != nil {
		return err
	}
	defer api.Close()
	state, err := api.Restore(ctx)
	if err != nil || state.Restoring { // the cluster lacks resources until its restore has ended
		return err
	}
	if c.ClusterVersion.Current < control.MaxClusterVersion {
		return r.checkHarm(ctx, api, all, nil)
	}
	if all, err = apply.Convert(ctx, api, all); err != nil {
		return err
	}
	found, err := apply.ReviewKeepingBindings(ctx, api, all)
	if err != nil {
		return err
	}
	if err := r.checkHarm(ctx, api, all, found); err != nil {
		return err
	}
	refused, changed := make(map[*adminclient.Manifest]error), make(map[control.Kind]bool)
	note := func(m *adminclient.Manifest, it *adminclient.Resource, err error) bool {
		refused[m] = err
		changed[m.Kind] = changed[m.Kind] || (it != nil && it.Changed)
		return true
	}
	apply.Send(ctx, api, all, control.Apply, adminclient.ChangeOptions{DryRun: true}, note)
	var lasting []error
	for _, m := range all {
		if lasts(m.Kind, refused[m], changed) {
			lasting = append(lasting, fmt.Errorf("manifests: %s: %w", wording.Resource(m.Kind, m.Name), refused[m]))
		}
	}
	return errors.Join(lasting...)
}

// lasts reports whether the refusal of a dry run holds for the real apply too. A dry run sees neither the changes of
// the other manifests, whose kinds are in changed, nor new nodes.
func lasts(kind control.Kind, err error, changed map[control.Kind]bool) bool {
	refusal, ok := errors.AsType[*adminclient.Error](err)
	switch {
	case ok && refusal.Field == apply.FieldPool:
		return !changed[control.KindPool]
	case !ok || apply.DependsOnOrder(err) || refusal.Field == "spec.policy.node":
		return false
	case refusal.Code == wire.OverQuota:
		return !changed[control.KindQuota]
	case kind == control.KindConnector && !strings.HasPrefix(refusal.Field, "spec.policy") &&
		(changed[control.KindQueue] || changed[control.KindExchange]):
		return false
	}
	return refusal.Code == wire.InvalidResource || refusal.Code == wire.NoSuchResource
}

// queueSpecs returns the specs of the queues among the manifests, by name. Each has the replicas of its pool.
func queueSpecs(all []*adminclient.Manifest) map[string]control.QueueSpec {
	specs, pools := make(map[string]control.QueueSpec), apply.PoolsOf(all)
	for _, m := range all {
		var spec control.QueueSpec
		if m.Kind == control.KindQueue && json.Unmarshal(m.Spec, &spec) == nil {
			spec.Replicas = cmp.Or(spec.Replicas, pools[spec.Pool].Replicas)
			specs[m.Name] = spec
		}
	}
	return specs
}

// checkDeadLetterQueues refuses what no dry run notices: a manifest with fewer replicas than one that names it.
func checkDeadLetterQueues(all []*adminclient.Manifest) error {
	specs := queueSpecs(all)
	for name, spec := range specs {
		if dead, ok := specs[spec.Delivery.DeadLetterQueue]; ok && dead.Replicas != 0 && dead.Replicas < spec.Replicas {
			return fmt.Errorf("manifests: queue/%s has more replicas than its dead-letter queue", name)
		}
	}
	return nil
}

// checkBoundQueues refuses, for a new cluster, a binding to a queue that no manifest creates. It does so for the pool
// of a queue too.
func checkBoundQueues(all []*adminclient.Manifest) error {
	specs, pools := queueSpecs(all), apply.PoolsOf(all)
	for _, m := range all {
		pool := adminclient.PoolOf(m.Spec)
		if _, ok := pools[pool]; !ok && pool != "" {
			return fmt.Errorf("manifests: queue/%s is in pool/%s, which no manifest creates", m.Name, pool)
		}
		var spec specset.ExchangeSpec
		if m.Kind != control.KindExchange || json.Unmarshal(m.Spec, &spec) != nil {
			continue
		}
		for _, b := range spec.Bindings {
			if _, ok := specs[b.Queue]; !ok && b.Queue != "" {
				return fmt.Errorf("manifests: exchange/%s has a binding to queue/%s, which no manifest creates", m.Name, b.Queue)
			}
		}
	}
	return nil
}

// checkHarm refuses what a review has found, and manifests that revive a login whose revocation the cluster lacks.
func (r *Release) checkHarm(ctx context.Context, api *adminclient.Client, all []*adminclient.Manifest,
	found []apply.Finding,
) error {
	logins, err := r.readLogins()
	if err != nil {
		return err
	}
	var harm bytes.Buffer
	for _, f := range found {
		for _, line := range f.Lines() {
			fmt.Fprintf(&harm, "manifests: %s\n", line)
		}
	}
	for _, m := range all {
		isFound := func(f apply.Finding) bool { return f.Manifest == m }
		if (m.Kind != control.KindClient && m.Kind != control.KindIssuer) || slices.ContainsFunc(found, isFound) {
			continue
		}
		now, err := api.Get(ctx, m.Kind, m.Name)
		refused, ok := errors.AsType[*adminclient.Error](err)
		missing := ok && refused.Status == http.StatusNotFound
		if err != nil && !missing {
			return err
		}
		for _, text := range logins.revivals(m, now) {
			fmt.Fprintf(&harm, "manifests: %s: %s\n", wording.Resource(m.Kind, m.Name), text)
		}
	}
	if harm.Len() > 0 {
		return fmt.Errorf("%sif that is meant, make the change yourself first, as with %s", &harm,
			r.command("apply --yes -f -"))
	}
	return nil
}

// applyManifests applies the manifests, and removes no binding.
func (r *Release) applyManifests(ctx context.Context) error {
	if err := r.until(ctx, func() (string, error) { return r.awaitedPassword(ctx) }); err != nil {
		return err
	}
	all, err := r.readManifests(ctx)
	if err != nil || len(all) == 0 {
		return err
	}
	api, err := r.cluster().Admin()
	if err != nil {
		return err
	}
	defer api.Close()
	if all, err = apply.Convert(ctx, api, all); err != nil {
		return err
	}
	found, err := apply.ReviewKeepingBindings(ctx, api, all)
	if err == nil {
		err = r.checkHarm(ctx, api, all, found)
	}
	if err != nil {
		return fmt.Errorf("%w\nthe pods are up to date, but no manifest was applied", err)
	}
	logins, err := r.readLogins()
	if err != nil {
		return err
	}
	var refusals []error
	note := func(m *adminclient.Manifest, it *adminclient.Resource, err error) bool {
		name := wording.Resource(m.Kind, m.Name)
		if err != nil {
			refusals = append(refusals, fmt.Errorf("manifests: %s: %w", name, err))
			return true
		}
		logins.add(m, it, time.Now().UTC().Truncate(time.Second))
		if it.Changed {
			r.say("applied " + name)
		}
		return true
	}
	applied := apply.KeepingBindings(ctx, api, all, note)
	for _, text := range append(apply.SpecWarnings(applied), apply.PolicyWarnings(ctx, api, applied)...) {
		r.say("warning: " + text)
	}
	return errors.Join(append(refusals, r.saveLogins(ctx, logins), ctx.Err())...)
}
