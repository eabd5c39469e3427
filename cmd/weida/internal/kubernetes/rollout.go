package kubernetes

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/kubeapi"
)

// This file decides which pod is replaced next. It makes no request.

// observation is the state of the pods and the cluster at one time.
type observation struct {
	nodes                   []string
	admin                   string
	revision, adminRevision string // that the pods should have
	pods                    map[string]*kubeapi.Pod
	status                  *status.ClusterStatus // nil if no node answers
	outOfSync               time.Duration         // since the cluster was in sync, or a pod was replaced
}

// decision is the next step. The zero value says that all is done.
type decision struct {
	candidates []*kubeapi.Pod // the first that may go is replaced
	needsCheck bool           // a candidate may go only if `check can-stop` passes
	evict      bool           // and only if the disruption budget allows it, which a drain of a machine also asks
	wait       string         // the reason, if none may go
	failure    string         // why waiting is pointless
}

// lagPatience is how long the cluster may be out of sync before an outdated node counts as the cause.
const lagPatience = 30 * time.Second

func (o *observation) inSync() bool { return o.status != nil && o.status.InSync }

// next takes the pods that are broken first, because the cluster cannot be in sync with them.
func (o *observation) next() decision {
	if p := o.pods[o.admin]; p != nil && !p.Terminating() && p.Revision() != o.adminRevision {
		return decision{candidates: []*kubeapi.Pod{p}}
	}
	var outdated, lagging []*kubeapi.Pod
	for _, node := range slices.Backward(o.nodes) {
		p := o.pods[node]
		switch {
		case p == nil || p.Terminating() || p.Revision() == o.revision:
			continue
		case !p.Runs(nodeContainer) && !o.answers(node):
			return decision{candidates: []*kubeapi.Pod{p}}
		case o.outOfSync >= lagPatience && o.lagsAlone(node):
			lagging = append(lagging, p)
		}
		outdated = append(outdated, p)
	}
	if failure := o.failure(); failure != "" {
		return decision{failure: failure}
	}
	if reason := o.wait(); reason != "" {
		return decision{candidates: lagging, needsCheck: true, wait: reason}
	}
	// A refused certificate closes the budget to all, but Sync has checked the one that the new pods get.
	return decision{candidates: outdated, needsCheck: len(o.nodes) > 1, evict: refusedCertificate(o.status) == ""}
}

func (o *observation) scheduled(node string) bool {
	return o.pods[node] != nil && o.pods[node].Spec.NodeName != ""
}

func (o *observation) answers(node string) bool {
	if o.status == nil {
		return false
	}
	m := memberOf(o.status.Nodes, node)
	return m != nil && m.Live != nil && m.Live.Reached
}

// lagsAlone reports whether a node may be the only one that is down or behind. `check can-stop` then tells for sure.
func (o *observation) lagsAlone(node string) bool {
	otherIsDown := func(other string) bool { return other != node && !o.answers(other) }
	if o.status == nil || slices.ContainsFunc(o.nodes, otherIsDown) {
		return false
	}
	m := memberOf(o.status.Nodes, node)
	if m == nil {
		return false
	}
	lags := !o.answers(node)
	for i := range o.status.Groups {
		g := &o.status.Groups[i]
		missing := len(g.CommittedVoters) - g.InStep
		if missing > 1 || (missing == 1 && !slices.Contains(g.CommittedVoters, m.Number())) {
			return false
		}
		lags = lags || missing == 1
	}
	return lags
}

// failure names an up-to-date pod that does not start, or is "".
func (o *observation) failure() string {
	for _, node := range o.nodes {
		if p := o.pods[node]; p != nil && !p.Terminating() && p.Revision() == o.revision && p.Failure() != "" {
			return fmt.Sprintf("the pod %s does not start: %s", node, p.Failure())
		}
	}
	return ""
}

// wait returns why no sound pod may go now, or "".
func (o *observation) wait() string {
	for _, node := range o.nodes {
		if p := o.pods[node]; p == nil || !p.Ready() {
			return podWait(node, p)
		}
	}
	if o.status == nil {
		return "no node answers"
	}
	for _, node := range o.nodes {
		if m := memberOf(o.status.Nodes, node); m == nil || !hasStarted(m) {
			return node + " has not joined the cluster"
		}
	}
	if !o.inSync() {
		return "the cluster is not in sync: " + causeOf(o.status)
	}
	if p := o.pods[o.admin]; refusedCertificate(o.status) == "" && (p == nil || !p.Ready()) {
		return podWait(o.admin, p)
	}
	return ""
}

// podWait says why a pod is not ready. p may be nil.
func podWait(name string, p *kubeapi.Pod) string {
	switch {
	case p == nil:
		return "the pod " + name + " does not exist; if that lasts, `kubectl describe statefulset` has the cause"
	case p.Terminating():
		return "the pod " + name + " is stopping"
	case p.Unscheduled() != "":
		return "no machine takes the pod " + name + ": " + p.Unscheduled()
	case p.Retries() != "":
		return "the pod " + name + " has not started: " + p.Retries()
	}
	if !p.Runs(nodeContainer) && p.Failure() == "" {
		return "the pod " + name + " has not started; if that lasts, `kubectl describe pod " + name + "` has the cause"
	}
	return "the pod " + name + " is not ready: " + cmp.Or(p.Failure(), "it is starting")
}

// causeOf returns the first reason for which a cluster is not in sync.
func causeOf(c *status.ClusterStatus) string {
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Live == nil || !n.Live.Reached {
			return n.Metadata.Name + " does not answer"
		}
		if what, _ := n.Trouble(); what != "" {
			return n.Metadata.Name + ": " + what
		}
	}
	if len(c.Groups) > 0 && c.Groups[0].Health != status.Healthy { // the worst is first
		return fmt.Sprintf("%s is %s", c.Groups[0].Group, c.Groups[0].Health)
	}
	return "`weida status` has the cause"
}
