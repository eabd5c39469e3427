// Package scratch manages the queues and pools that `weida bench` and `weida verify` make for one run.
//
// Their names are weida-TOOL-ID-PART. The part "run" is an empty queue on which the run keeps a consumer. Other runs
// tell by it whether this one still goes on.
package scratch

import (
	"context"
	"crypto/rand"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"weida/broker/access"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/host/wait"
	"weida/internal/lists"
	"weida/workload/load"
)

const (
	markerPart = "run"
	// stallMax is how long the creation or the deletion of queues may make no progress.
	stallMax = 30 * time.Second
)

// Run is a connection to a cluster, with the names of one run.
type Run struct {
	Admin    *adminclient.Client
	Client   *client.Client
	Key      string // the name of the client
	Members  []status.MemberAddress
	Drained  string // a node that is left out of Members although it runs in the cluster, or ""
	Progress *terminal.Progress
	// Prefix begins the names of the run's queues.
	Prefix string

	tool    string
	isAdmin bool
	release context.CancelFunc // ends the consumer of Hold
}

// New returns a run that has only its names, and no connection.
func New(tool string, progress *terminal.Progress) *Run {
	id := time.Now().UTC().Format("20060102-150405-") + strings.ToLower(rand.Text()[:4])
	return &Run{Progress: progress, Prefix: toolPrefix(tool) + id + "-", tool: tool, release: func() {}}
}

// Connect connects to the cluster, and checks that the key has the rights which a run of the tool needs.
func Connect(ctx context.Context, cluster remote.Cluster, tool string, progress *terminal.Progress) (*Run, error) {
	options, err := cluster.Options()
	if err != nil {
		return nil, err
	}
	r := New(tool, progress)
	if r.Admin, err = cluster.Admin(); err != nil {
		return nil, err
	}
	if err := r.checkRights(ctx); err != nil {
		return nil, err
	}
	members, err := r.Admin.Members(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range members.Members {
		if m.State == "" {
			r.Members = append(r.Members, m)
		} else {
			progress.Say("node %s is %s, so it gets no new queue", m.Name, m.State)
		}
		if m.State != "" && m.State != control.NodeJoining {
			r.Drained = m.Name
		}
	}
	slices.SortFunc(r.Members, func(a, b status.MemberAddress) int { return strings.Compare(a.Name, b.Name) })
	if r.Client, err = client.Dial(ctx, options); err != nil {
		return nil, err
	}
	return r, nil
}

func toolPrefix(tool string) string { return "weida-" + tool + "-" }

func (r *Run) checkRights(ctx context.Context) error {
	me, err := r.Admin.Whoami(ctx)
	if err != nil {
		return err
	}
	r.Key = me.Name
	r.isAdmin = access.Principal{Role: endpoint.Role(me.Role)}.IsAdmin()
	who := access.Principal{Role: endpoint.RoleClient, Permissions: access.Permissions(me.Permissions)}
	var missing []string
	for _, action := range []access.Action{access.Publish, access.Consume, access.Admin} {
		if !who.May(action, r.Prefix+markerPart) {
			missing = append(missing, string(action))
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return exit.Errorf(exit.Refused, "%s lacks the permission %s on the queues %[3]s*; nothing was changed; an admin "+
		"makes a key for this with `%[4]s client add %[5]s --sees-status --publish '%[3]s*' --consume '%[3]s*' "+
		"--admin '%[3]s*'` [E%[6]d]",
		wording.Visible(me.Name), wording.Join(missing, "and"), toolPrefix(r.tool), wording.Self(), r.tool, wire.NotAllowed)
}

// Close closes the connections. It leaves the queues.
func (r *Run) Close() {
	r.release()
	r.Client.Close()
	r.Admin.Close()
	r.Progress.Clear()
}

// Replicas returns how many replicas a queue gets if it should have most.
func (r *Run) Replicas(most int) int {
	if len(r.Members) < 3 {
		return 1
	}
	return min(len(r.Members), most)
}

// Bound lowers a bound on the bytes of a node to half of the least free space. It can do so only for a key that may see
// the nodes' status.
func (r *Run) Bound(ctx context.Context, bytes int64) int64 {
	list, err := r.Admin.Usage(ctx)
	if err != nil {
		return bytes
	}
	for _, n := range list.Nodes {
		if n.Usage != nil && n.Usage.DiskFreeBytes > 0 {
			bytes = min(bytes, n.Usage.DiskFreeBytes/2)
		}
	}
	return bytes
}

// Silent returns a node that gives no counters, or "". Only a key that may see the nodes' status finds one.
func (r *Run) Silent(ctx context.Context) string {
	list, err := r.Admin.Usage(ctx)
	if err != nil {
		return ""
	}
	return lists.First(list.Nodes, func(n status.NodeUsage) bool {
		return n.Usage == nil && slices.ContainsFunc(r.Members, func(m status.MemberAddress) bool { return m.Name == n.Node })
	}).Node
}

// Begin creates the queue that marks the run, and calls Hold. The caller calls Remove even after an error.
func (r *Run) Begin(ctx context.Context) error {
	spec := control.QueueSpec{Replicas: r.Replicas(3), Durability: control.Flushed}
	err := r.Create(ctx, map[string]control.QueueSpec{r.Prefix + markerPart: spec})
	if err == nil {
		r.Hold()
	}
	return err
}

// Hold shows other runs that this one goes on, until Close or Remove.
func (r *Run) Hold() {
	var ctx context.Context
	ctx, r.release = context.WithCancel(context.Background())
	go func() {
		for ctx.Err() == nil {
			k, err := r.Client.Consumer(ctx, r.Prefix+markerPart, client.ConsumerOptions{})
			if err == nil {
				for range k.Deliveries(ctx) { //nolint:errcheck // there are none, and an error ends the loop
				}
				k.Close()
			}
			wait.Sleep(ctx, 200*time.Millisecond)
		}
	}()
}

// Create creates queues, whose names begin with Prefix, and waits until all queues of the run serve. It fails if
// a policy would send their messages to a user's queue. Only an admin's queues can be exempt from policies.
func (r *Run) Create(ctx context.Context, specs map[string]control.QueueSpec) error {
	names := slices.Sorted(maps.Keys(specs))
	err := load.ForEach(len(names), adminclient.ParallelMax, func(i int) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		r.Progress.Show("creating queues: %d of %d", i, len(names))
		spec := specs[names[i]]
		spec.Policies = control.PolicyRecord{Exempt: r.isAdmin}.String()
		manifest := adminclient.NewManifest(control.KindQueue, names[i], spec)
		// A request that is cut off could create its queue after Remove has listed them.
		created, err := r.Admin.Create(context.WithoutCancel(ctx), manifest, adminclient.ChangeOptions{})
		if err == nil && makesDeadLetters(&adminclient.As[control.Queue](created).Spec.Delivery) {
			return r.RefusePolicy("sends messages of the queue " + names[i] + " to a dead-letter exchange")
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.await(ctx, r.Prefix, "does not serve", func(q status.Queue) bool {
		return q.Status.Phase == control.Pending || q.Live == nil
	})
}

// makesDeadLetters reports whether a queue passes on messages that nobody has rejected.
func makesDeadLetters(d *control.DeliveryPolicy) bool {
	return d.KeepsDeadLetters() && (d.TTL > 0 || d.TTLZero || d.MaxAttempts == 1 || (d.HasMaxLength() && !d.RejectPublish))
}

// RefusePolicy returns the error about what a policy does to the run.
func (r *Run) RefusePolicy(effect string) error {
	return exit.Errorf(exit.Refused, "a policy %s; no message was sent to it; use an admin's key, or leave the names %s* "+
		"out of the policy's pattern; `%s get definitions` lists the policies", effect, toolPrefix(r.tool), wording.Self())
}

// List returns the run's queues, and the registry's version.
func (r *Run) List(ctx context.Context) ([]status.Queue, uint64, error) {
	return r.Admin.QueuesWithPrefix(ctx, r.Prefix)
}

func errStalled(object, problem string) error {
	return exit.Errorf(exit.Unhealthy, "%s %s after %v; `%s status` says what is wrong with the cluster", object, problem,
		stallMax, wording.Self())
}

// await waits until no queue with a prefix is late. It gives up when their number has not fallen for stallMax.
func (r *Run) await(ctx context.Context, prefix, problem string, isLate func(status.Queue) bool) error {
	least, progressAt := math.MaxInt, time.Now()
	return adminclient.Poll(ctx, func() (bool, error) {
		list, _, err := r.Admin.QueuesWithPrefix(ctx, prefix)
		late := lists.Filter(list, isLate)
		if len(late) > 0 {
			err = errStalled("queue "+late[0].Metadata.Name, problem)
			if len(late) < least {
				least, progressAt = len(late), time.Now()
			}
		}
		if err == nil || time.Since(progressAt) >= stallMax {
			return true, err
		}
		if len(late) > 0 {
			r.awaitOne(ctx, late[len(late)-1].Metadata.Name, isLate)
		}
		return false, nil
	})
}

// awaitOne waits for a while until a queue is gone, or is not late. Listing many queues again and again would take the
// nodes' time from creating or deleting them.
func (r *Run) awaitOne(ctx context.Context, name string, isLate func(status.Queue) bool) {
	ctx, cancel := context.WithTimeout(ctx, stallMax/3)
	defer cancel()
	_ = adminclient.Poll(ctx, func() (bool, error) { // the next list shows any problem
		q, err := r.Admin.Queue(ctx, name)
		return err == nil && !isLate(*q), err
	})
}

// Remove deletes the run's queues and pools, also after ctx has ended. It reports a failure on standard error.
func (r *Run) Remove(ctx context.Context) {
	r.release()
	if err := r.Delete(context.WithoutCancel(ctx), r.Prefix); err != nil {
		r.Progress.Say("! the queues %s* may be left: %v; `%s %s --clean` removes them", r.Prefix, err, wording.Self(),
			r.tool)
	}
}

// Delete deletes the queues and then the pools whose names begin with a prefix, and waits until they are gone.
func (r *Run) Delete(ctx context.Context, prefix string) error {
	list, _, err := r.Admin.QueuesWithPrefix(ctx, prefix)
	if err != nil {
		return err
	}
	err = load.ForEach(len(list), adminclient.ParallelMax, func(i int) error {
		r.Progress.Show("removing queues: %d of %d", i, len(list))
		options := adminclient.DeleteOptions{Drain: new(time.Duration(0))}
		_, err := r.Admin.Delete(adminclient.WithConsent(ctx), control.KindQueue, list[i].Metadata.Name, options)
		if adminclient.HasCode(err, wire.NoSuchResource) {
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := r.await(ctx, prefix, "is not gone", func(status.Queue) bool { return true }); err != nil {
		return err
	}
	return r.deletePools(ctx, prefix)
}
