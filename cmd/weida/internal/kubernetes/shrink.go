package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/kubeapi"
	"weida/cmd/weida/internal/maintenance"
	"weida/internal/lists"
)

func nameOf(m status.Member) string { return m.Metadata.Name }

// memberNames returns the members of the cluster. If no node answers, it returns those that were last recorded.
func (r *Release) memberNames(f *found) ([]string, error) {
	if f.status != nil && len(f.status.Nodes) > 0 {
		return lists.Map(f.status.Nodes, nameOf), nil
	}
	c, err := r.adminContext()
	return lists.Map(c.Addresses, func(address string) string {
		name, _, _ := strings.Cut(address, ".")
		return name
	}), err
}

// checkReplicas refuses to stop members, unless the values name them and the cluster can do without them.
func (r *Release) checkReplicas(ctx context.Context, f *found) error {
	if !r.admin.Exists() {
		return nil
	}
	members, err := r.memberNames(f)
	if err != nil {
		return err
	}
	leaving := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return slices.Contains(r.nodes(), name) })
	slices.Sort(leaving)
	unnamed := func(name string) bool { return !slices.Contains(r.RemoveNodes, name) }
	switch {
	case len(leaving) == 0:
		return nil
	case r.Replicas == 1:
		return fmt.Errorf("replicas: the cluster has %d nodes, and cannot shrink below three", len(members))
	case slices.ContainsFunc(leaving, unnamed):
		return fmt.Errorf("replicas: the cluster has %d nodes, and %d would stop %s with the replicas that they hold; to "+
			"remove them from the cluster, add --set 'removeNodes={%s}'", len(members), r.Replicas,
			wording.Join(leaving, "and"), strings.Join(leaving, ","))
	case f.status == nil:
		return fmt.Errorf("removeNodes: only a running cluster can shrink; start it with %d replicas first", len(members))
	}
	return r.checkQueuesFit(ctx, f.status.Nodes)
}

// leaves reports whether a member is to be removed.
func (r *Release) leaves(m status.Member) bool {
	return slices.Contains(r.RemoveNodes, m.Metadata.Name)
}

// checkQueuesFit refuses a removal that would wait for ever.
func (r *Release) checkQueuesFit(ctx context.Context, members []status.Member) error {
	api, err := r.cluster().Admin()
	if err != nil {
		return err
	}
	defer api.Close()
	pools, _, poolsErr := api.ListWith(ctx, control.KindPool, adminclient.ListOptions{Local: true})
	queues, _, err := api.ListWith(ctx, control.KindQueue, adminclient.ListOptions{Local: true})
	if err := cmp.Or(poolsErr, err); err != nil {
		return err
	}
	pinsLeaving := func(pin string) bool {
		return slices.ContainsFunc(members, func(m status.Member) bool {
			return r.leaves(m) && (pin == m.Metadata.Name || pin == m.Spec.Fingerprint)
		})
	}
	var obstacles []error
	for _, it := range slices.Concat(pools, queues) {
		name := wording.Resource(it.Kind, it.Metadata.Name)
		switch spec := &adminclient.As[control.Queue](it).Spec; { // a pool has these fields too
		case spec.Pool != "":
		case spec.Replicas > r.Replicas:
			obstacles = append(obstacles, fmt.Errorf("removeNodes: %s has %d replicas; lower that first", name,
				spec.Replicas))
		case slices.ContainsFunc(spec.Placement.Nodes, pinsLeaving):
			obstacles = append(obstacles, fmt.Errorf("removeNodes: %s is pinned to such a node; change its "+
				"spec.placement first", name))
		}
	}
	return errors.Join(obstacles...)
}

// removeNodes takes the nodes that the values name out of the cluster. It drains all of them first, so that no replica
// moves twice.
func (r *Release) removeNodes(ctx context.Context, members []status.Member) error {
	api, err := r.cluster().Admin()
	if err != nil {
		return err
	}
	defer api.Close()
	leaving := slices.DeleteFunc(slices.Clone(members), func(m status.Member) bool { return !r.leaves(m) })
	for _, m := range leaving {
		if m.Status.State != control.NodeMember {
			continue
		}
		if err := r.drain(ctx, api, m.Metadata.Name); err != nil {
			return fmt.Errorf("drain %s: %w", m.Metadata.Name, err)
		}
	}
	for _, m := range leaving {
		if err := r.removeNode(ctx, api, m.Metadata.Name); err != nil {
			return fmt.Errorf("remove %s: %w; run the same upgrade again", m.Metadata.Name, err)
		}
	}
	for _, node := range r.RemoveNodes { // also those of an interrupted run
		if err := r.markRemoved(ctx, node); err != nil {
			return err
		}
	}
	return r.saveMembers(ctx, slices.DeleteFunc(members, r.leaves))
}

// drain records the drain first, so that undrain tells it from one of the operator.
func (r *Release) drain(ctx context.Context, api *adminclient.Client, node string) error {
	s, err := r.kube.Secret(ctx, node)
	if err == nil {
		err = r.save(ctx, s, folder(s.Data).with(leavingFile, []byte("removeNodes\n")))
	}
	if err == nil {
		_, err = api.ChangeNode(ctx, control.NodeDrain, node, adminclient.ChangeOptions{})
	}
	return err
}

// undrain ends the drain of a node that was to leave, and now stays.
func (r *Release) undrain(ctx context.Context, s *kubeapi.Secret) error {
	api, err := r.cluster().Admin()
	if err != nil {
		return err
	}
	defer api.Close()
	if _, err := api.ChangeNode(ctx, control.NodeUndrain, s.Metadata.Name, adminclient.ChangeOptions{}); err != nil {
		return err
	}
	f := maps.Clone(s.Data)
	delete(f, leavingFile)
	return r.save(ctx, s, f)
}

// removeNode repeats the request while it is refused, as it is until the node has no queue's only copy.
func (r *Release) removeNode(ctx context.Context, api *adminclient.Client, node string) error {
	r.say("removing " + node)
	return r.until(ctx, func() (string, error) {
		members, err := api.Nodes(ctx)
		if err != nil {
			return wording.Error(err), nil
		}
		if len(members) > 0 && memberOf(members, node) == nil {
			return "", nil
		}
		if _, err = api.ChangeNode(ctx, control.NodeRemove, node, adminclient.ChangeOptions{}); err == nil {
			err = maintenance.WaitRemoved(ctx, api, node, r.sayWaiting)
		}
		if err != nil {
			return wording.Error(err), nil
		}
		return "", nil
	})
}

// markRemoved keeps a later pod from starting with a key that the cluster no longer accepts.
func (r *Release) markRemoved(ctx context.Context, node string) error {
	s, err := r.kube.Secret(ctx, node)
	if err != nil || s.Data[nodeFile] == nil {
		return err
	}
	f := folder(s.Data).with(removedFile, s.Data[nodeFile])
	delete(f, nodeFile)
	return r.save(ctx, s, f)
}
