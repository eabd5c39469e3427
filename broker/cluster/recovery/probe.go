package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint"
)

// probeTimeout is how long a member has to answer a handshake.
const probeTimeout = 2 * time.Second

// CheckStopped refuses a plan while a lost member answers, or while running survivors are a majority of the control
// group. A minority may run: it may have been recovered and started already. Each member is dialled at its registered
// address and at its address among the seeds.
func CheckStopped(ctx context.Context, p *Plan, local []*Directory, seeds []control.Seed) error {
	id, err := endpoint.NewIdentity("recover")
	if err != nil {
		return err
	}
	members := slices.Concat(p.Survivors, p.Lost)
	running := make([]bool, len(members))
	var mu sync.Mutex
	var all sync.WaitGroup
	for i, m := range members {
		if slices.ContainsFunc(local, func(d *Directory) bool { return d.Survey.Key == m.Key }) {
			continue
		}
		for _, address := range addressesOf(&m, seeds) {
			all.Go(func() {
				up := answers(ctx, id, m.Key, address)
				mu.Lock()
				defer mu.Unlock()
				running[i] = running[i] || up
			})
		}
	}
	all.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	var names []string
	lost, voters, up := false, 0, 0
	for i, m := range members {
		if m.Voter {
			voters++
		}
		if running[i] && m.Voter {
			up++
		}
		if running[i] {
			names, lost = append(names, m.Name), lost || i >= len(p.Survivors)
		}
	}
	switch list := strings.Join(names, ", "); {
	case up > voters/2 && !lost:
		return fmt.Errorf("a majority of the control group is running (%s); if those nodes were recovered by the plan %s, "+
			"stop them and run this command again; otherwise the cluster needs no recovery", list, p.ID)
	case up > voters/2:
		return fmt.Errorf("a majority of the control group is running (%s), so the cluster needs no recovery; replace a "+
			"lost node with `weida node replace`, and recover a single queue with `weida quorum recover QUEUE`", list)
	case lost:
		return fmt.Errorf("members that would be given up are running (%s); if they have their data, start this node, or "+
			"stop them and add their surveys; otherwise stop them", list)
	}
	return nil
}

func addressesOf(m *Member, seeds []control.Seed) []string {
	list := []string{m.Address}
	for _, s := range seeds {
		if s.Fingerprint == m.Key && !slices.Contains(list, s.Address) {
			list = append(list, s.Address)
		}
	}
	return slices.DeleteFunc(list, func(a string) bool { return a == "" })
}

// answers reports whether the node with a key answers at an address. It need not accept the caller's key: it has proved
// its own by then.
func answers(ctx context.Context, id *endpoint.Identity, key, address string) bool {
	f, err := endpoint.ParseFingerprint(key)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := endpoint.Dial(ctx, address, endpoint.DialOptions{
		Identity: id, Trust: endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{f: endpoint.RoleNode}),
	})
	if err == nil {
		conn.Close()
		return true
	}
	var away *endpoint.UnreachableError
	return errors.As(err, &away) && away.TurnedAway()
}
