package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/retry"
)

// Dialer connects to a node's admin port.
type Dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// NewAPI returns an admin client for a node that may be restarted. dial may be nil.
func NewAPI(address string, dial Dialer) *adminclient.Client {
	return adminclient.Options{Timeout: 20 * time.Second, NoKeepAlive: true, Dial: dial}.New(address)
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Retry repeats an admin request until it succeeds, a node refuses it for good, or ctx ends.
func Retry(ctx context.Context, request func() error) error {
	for {
		if err := request(); !Temporary(err) || !Sleep(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

// Temporary reports whether an admin request that has failed may succeed when it is repeated.
func Temporary(err error) bool {
	_, unreachable := errors.AsType[*endpoint.UnreachableError](err)
	return unreachable || retry.Is(err, retry.NodeStops|retry.Unserved) ||
		adminclient.HasCode(err, wire.NotCommitted, wire.MutationIndeterminate, wire.BeingDeleted)
}

// NotFound reports whether a node has answered that a resource does not exist.
func NotFound(err error) bool {
	refused, ok := errors.AsType[*adminclient.Error](err)
	return ok && refused.Status == http.StatusNotFound
}

// QueueReady returns an error unless a node knows a queue as ready, with its latest spec in effect.
func QueueReady(ctx context.Context, api *adminclient.Client, name string) error {
	return ready(ctx, api, control.KindQueue, name)
}

func ready(ctx context.Context, api *adminclient.Client, kind control.Kind, name string) error {
	q, err := api.Get(ctx, kind, name)
	if err == nil && (q.Status.ObservedGeneration != q.Metadata.Generation || q.Status.Phase != control.Ready) {
		err = fmt.Errorf("generation %d of %d, %+v", q.Status.ObservedGeneration, q.Metadata.Generation, q.Status)
	}
	return err
}

// DeleteQueue requests the deletion of a queue, and gives its consumers no time to drain it.
func DeleteQueue(ctx context.Context, api *adminclient.Client, name string) error {
	_, err := api.Delete(adminclient.WithConsent(ctx), control.KindQueue, name,
		adminclient.DeleteOptions{Drain: new(time.Duration)})
	return err
}

// Metrics returns the values of a node's metrics, by their names with any labels.
func Metrics(ctx context.Context, api *adminclient.Client) (map[string]float64, error) {
	text, err := api.Metrics(ctx)
	values := make(map[string]float64)
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if v, err := strconv.ParseFloat(value, 64); err == nil {
			values[name] = v
		}
	}
	return values, err
}
