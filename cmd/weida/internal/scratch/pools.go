package scratch

import (
	"context"
	"fmt"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/internal/lists"
)

// NoPoolsError says that the key or the cluster's version allows no pools.
type NoPoolsError struct{ Why string }

func (e *NoPoolsError) Error() string { return e.Why }

// CreatePool creates a pool, whose name begins with Prefix, and waits until it is ready. It may return a NoPoolsError.
func (r *Run) CreatePool(ctx context.Context, name string, spec control.PoolSpec) error {
	if !r.isAdmin {
		why := "creating a pool needs the role admin, which " + wording.Visible(r.Key) + " lacks"
		return exit.Errorf(exit.Refused, "%w; use an admin's key [E%d]", &NoPoolsError{why}, wire.NotAllowed)
	}
	r.Progress.Show("creating the pool %s", name)
	manifest := adminclient.NewManifest(control.KindPool, name, spec)
	// A request that is cut off could create its pool after Remove has listed them.
	created, err := r.Admin.Create(context.WithoutCancel(ctx), manifest, adminclient.ChangeOptions{})
	if adminclient.HasCode(err, wire.Unsafe, wire.NoSuchResource) { // an older release lacks the path
		why := fmt.Sprintf("pools need cluster version %d", feature.Pools)
		return exit.Errorf(exit.Refused, "%w; `%s status` names the nodes that hold the version back", &NoPoolsError{why},
			wording.Self())
	} else if err != nil {
		return err
	}
	return r.awaitPools(ctx, name, "does not serve", func(p *adminclient.Resource) bool {
		return p.Metadata.Name == name && !p.Fulfils(created)
	})
}

// pools returns the pools whose names begin with a prefix. It returns none to a key that may not delete them.
func (r *Run) pools(ctx context.Context, prefix string) ([]*adminclient.Resource, error) {
	if !r.isAdmin {
		return nil, nil
	}
	all, _, err := r.Admin.ListWith(ctx, control.KindPool, adminclient.ListOptions{Local: true, Current: true})
	if adminclient.HasCode(err, wire.NoSuchResource) { // an older release lacks the path
		return nil, nil
	}
	hasPrefix := func(p *adminclient.Resource) bool { return strings.HasPrefix(p.Metadata.Name, prefix) }
	return lists.Filter(all, hasPrefix), err
}

// awaitPools waits until no pool with a prefix is late, for at most stallMax.
func (r *Run) awaitPools(ctx context.Context, prefix, problem string, isLate func(*adminclient.Resource) bool) error {
	began := time.Now()
	return adminclient.Poll(ctx, func() (bool, error) {
		list, err := r.pools(ctx, prefix)
		if late := lists.First(list, isLate); late != nil {
			err = errStalled("pool "+late.Metadata.Name, problem)
		}
		if err != nil && time.Since(began) < stallMax {
			return false, nil
		}
		return true, err
	})
}

// deletePools deletes the pools whose names begin with a prefix, and waits until they are gone.
func (r *Run) deletePools(ctx context.Context, prefix string) error {
	list, err := r.pools(ctx, prefix)
	if len(list) == 0 {
		return err
	}
	for _, p := range list {
		_, err := r.Admin.Delete(ctx, control.KindPool, p.Metadata.Name, adminclient.DeleteOptions{})
		if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) {
			return err
		}
	}
	return r.awaitPools(ctx, prefix, "is not gone", func(*adminclient.Resource) bool { return true })
}
