package kubernetes

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/kubeapi"
	"weida/cmd/weida/internal/remote"
	"weida/internal/host/wait"
)

// Paths are the places at which the chart mounts its volumes.
type Paths struct {
	Values  string
	Node    string // the folder of a node
	Data    string
	Backups string
	Scratch string // in memory, for copies of keys
}

// Mounted are the paths in the chart's pods.
var Mounted = Paths{
	Values: "/run/weida/values.json", Node: "/etc/weida", Data: "/var/lib/weida", Backups: "/var/backups/weida",
	Scratch: "/dev/shm",
}

// Release is one installation of the chart, as one of its pods sees it.
type Release struct {
	values
	paths   Paths
	kube    *kubeapi.Client
	out     io.Writer
	scratch string // in paths.Scratch

	admin   *kubeapi.Secret // set by loadAdmin
	waiting string          // the reason that was printed last
}

// Open reads the values. Only Watch and Backup work with a nil kube.
func Open(paths Paths, kube *kubeapi.Client, out io.Writer) (r *Release, err error) {
	r = &Release{paths: paths, kube: kube, out: out}
	if r.values, err = readValues(paths.Values); err != nil {
		return nil, err
	}
	r.scratch, err = os.MkdirTemp(paths.Scratch, "weida-")
	return r, err
}

// Close removes the copies of keys.
func (r *Release) Close() error { return os.RemoveAll(r.scratch) }

func (r *Release) say(line string) { fmt.Fprintln(r.out, wording.Visible(line)) }

// sayWaiting prints the reason of a wait, unless it is the same as before.
func (r *Release) sayWaiting(reason string) {
	if reason != r.waiting && reason != "" {
		r.say("waiting: " + reason)
	}
	r.waiting = reason
}

// statusTimeout bounds a request for the status of the cluster.
const statusTimeout = 30 * time.Second

func statusOf(ctx context.Context, cluster remote.Cluster) (*adminclient.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	api, err := cluster.Admin()
	if err != nil {
		return nil, err
	}
	defer api.Close()
	return api.BriefCluster(ctx)
}

const pollEvery = time.Second

// until calls step until it returns no reason to wait, or an error.
func (r *Release) until(ctx context.Context, step func() (reason string, err error)) error {
	for {
		reason, err := step()
		if reason == "" || err != nil {
			return err
		}
		r.sayWaiting(reason)
		if !wait.Sleep(ctx, pollEvery) {
			return fmt.Errorf("interrupted while waiting: %s", reason)
		}
	}
}
