package apply

import (
	"context"
	"errors"
	"fmt"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/remote"
)

// silentPolls is the number of polls, about a second's worth, before a wait starts to print its reason.
const silentPolls = 7

// Wait waits for several changes to take effect.
//
// Getting one resource makes the node query all its peers, so a wait for many resources polls one node's local list.
type Wait struct {
	api    *adminclient.Client
	slow   func(*adminclient.Resource)
	listed map[uint64]*adminclient.Resource // by uid
}

// NewWait returns a wait that calls slow whenever the conditions change during a long wait.
func NewWait(a *adminclient.Client, slow func(*adminclient.Resource)) *Wait {
	return &Wait{a, slow, make(map[uint64]*adminclient.Resource)}
}

// Ready waits until the requested generation, or a later one, has taken effect. left is the number of resources still
// to wait for.
func (w *Wait) Ready(ctx context.Context, asked *adminclient.Resource, left int) (*adminclient.Resource, error) {
	if asked.Kind == control.KindConnector { // a local list does not show that its node is down
		return w.pollOne(ctx, asked)
	}
	tries, uid := 0, asked.Metadata.UID
	err := adminclient.Poll(ctx, func() (bool, error) {
		if tries++; w.listed[uid].Fulfils(asked) || left == 1 || tries > silentPolls {
			return true, nil
		}
		items, _, err := w.api.ListWith(ctx, asked.Kind, adminclient.ListOptions{Local: true})
		for _, it := range items {
			w.listed[it.Metadata.UID] = it
		}
		return w.listed[uid].Fulfils(asked), err
	})
	if it := w.listed[uid]; err != nil || it.Fulfils(asked) {
		return it, err
	}
	return w.pollOne(ctx, asked)
}

// pollOne is Ready without the list.
func (w *Wait) pollOne(ctx context.Context, asked *adminclient.Resource) (it *adminclient.Resource, err error) {
	reason, tries := "", 0
	err = adminclient.Poll(ctx, func() (bool, error) {
		it, err = w.api.Get(ctx, asked.Kind, asked.Metadata.Name)
		switch {
		case err != nil:
			return false, err
		case it.Metadata.UID != asked.Metadata.UID:
			return false, errors.New("the resource was deleted and recreated during the wait")
		case it.Fulfils(asked):
			return true, nil
		}
		tries++
		shown := *it
		shown.Status.Conditions = remote.WaitReasons(it)
		if now := fmt.Sprint(shown.Status.Conditions); tries > silentPolls && now != reason {
			reason = now
			w.slow(&shown)
		}
		return false, nil
	})
	return it, err
}

// WaitGone waits until the resource is removed. A new resource of the same name counts as removal.
func WaitGone(ctx context.Context, a *adminclient.Client, it *adminclient.Resource) error {
	return adminclient.Poll(ctx, func() (bool, error) {
		now, err := a.Get(ctx, it.Kind, it.Metadata.Name)
		if adminclient.HasCode(err, wire.NoSuchResource) {
			return true, nil
		}
		return err == nil && now.Metadata.UID != it.Metadata.UID, err
	})
}
