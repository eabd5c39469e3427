package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/apply"
)

// majorityNodes is the least number of nodes of which a majority outlasts the loss of one.
const majorityNodes = 3

// grownFile is in the admin's folder from the time when a single node gets a second one, until its queues have three
// replicas.
const grownFile = "grown"

// recordGrowth does nothing for a cluster that was recovered from one survivor.
func (r *Release) recordGrowth(ctx context.Context) error {
	second, err := r.kube.Secret(ctx, r.node(1))
	if err != nil || second.Exists() {
		return err
	}
	return r.saveAdmin(ctx, folder(r.admin.Data).with(grownFile, []byte("from one node\n")))
}

// replicateQueues gives three replicas to the queues of a cluster that has grown from one node. They had one only for
// lack of nodes. It leaves out those that are pinned, end with their connection, or have a manifest with one.
func (r *Release) replicateQueues(ctx context.Context) error {
	api, err := r.cluster().Admin()
	if err != nil {
		return err
	}
	defer api.Close()
	queues, err := api.Queues(ctx, adminclient.ListOptions{Local: true})
	if err != nil {
		return err
	}
	manifests, err := r.readManifests(ctx)
	if err != nil {
		return err
	}
	stated := queueSpecs(manifests)
	var all []*adminclient.Manifest
	for i := range queues {
		q := &queues[i]
		stays := q.Spec.IsExclusive() || len(q.Spec.Placement.Nodes) > 0 || q.Metadata.DeletionTimestamp != 0
		if stays || q.Spec.Replicas > 1 || stated[q.Metadata.Name].Replicas == 1 {
			continue
		}
		q.Spec.Replicas = majorityNodes
		m := adminclient.NewManifest(control.KindQueue, q.Metadata.Name, q.Spec)
		m.Version = q.Metadata.ResourceVersion
		all = append(all, m)
	}
	var failures []error
	note := func(m *adminclient.Manifest, _ *adminclient.Resource, err error) bool {
		switch name := wording.Resource(m.Kind, m.Name); {
		case err == nil:
			r.say(name + " gets three replicas")
		case adminclient.HasCode(err, wire.InvalidResource, wire.NoSuchResource):
			r.say(fmt.Sprintf("warning: %s keeps one replica: %s", name, wording.Error(err)))
		default:
			failures = append(failures, fmt.Errorf("give %s three replicas: %w", name, err))
		}
		return true
	}
	apply.Send(ctx, api, all, control.Apply, adminclient.ChangeOptions{}, note)
	if err := errors.Join(append(failures, ctx.Err())...); err != nil {
		return err
	}
	f := maps.Clone(r.admin.Data)
	delete(f, grownFile)
	return r.saveAdmin(ctx, f)
}
