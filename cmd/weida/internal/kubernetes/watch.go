package kubernetes

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/remote"
	"weida/internal/host/certs"
	"weida/internal/host/wait"
)

const (
	watchEvery = 3 * time.Second
	// inSyncFor is how long a status counts, from the start of its request. The chart lets no new pod of a node become
	// ready sooner after its predecessor has stopped, so the budget never counts both that pod and an older status.
	inSyncFor = 8 * time.Second
)

// Watch answers every request with 200 while the cluster is in sync, and otherwise with 503. It returns when ctx ends.
func (r *Release) Watch(ctx context.Context, cluster remote.Cluster, l net.Listener) error {
	var inSyncAt atomic.Pointer[time.Time]
	server := &http.Server{ReadHeaderTimeout: inSyncFor}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if at := inSyncAt.Load(); at == nil || time.Since(*at) > inSyncFor {
			http.Error(w, "the cluster is not in sync, so no node may be evicted", http.StatusServiceUnavailable)
		}
	})
	ctx, cancel := context.WithCancel(ctx)
	served := make(chan error, 1)
	go func() {
		served <- server.Serve(l)
		cancel()
	}()
	var said string
	for {
		began := time.Now()
		c, err := statusOf(ctx, cluster)
		line := "the cluster is in sync"
		switch {
		case err != nil:
			inSyncAt.Store(nil)
			line = "evictions wait: " + wording.Error(err)
		case !c.InSync:
			inSyncAt.Store(nil)
			line = "evictions wait: " + causeOf(&c.ClusterStatus)
		case refusedCertificate(&c.ClusterStatus) != "":
			inSyncAt.Store(nil)
			line = "evictions wait: " + refusedCertificate(&c.ClusterStatus)
		default:
			inSyncAt.Store(&began)
		}
		if line != said && ctx.Err() == nil {
			r.say(line)
		}
		said = line
		if !wait.Sleep(ctx, watchEvery) {
			break
		}
	}
	_ = server.Close() // Serve reports a failure
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// refusedCertificate says why a node may not start again with its certificate's files, or is "".
func refusedCertificate(c *status.ClusterStatus) string {
	for _, n := range c.Notices {
		if n.Reason == status.ReasonCertificate && strings.Contains(n.Message, certs.StillServed) {
			return n.Object + ": " + n.Message
		}
	}
	return ""
}
