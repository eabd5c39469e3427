// Package ui serves the web console on the loopback interface, and passes its requests to a cluster with the key of a
// context.
//
// Other sites in the same browser and other users of the machine can reach the port too. A request is passed on only if
// it has a random secret, names the loopback interface as its host, and does not come from another site's page.
package ui

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"weida/broker/admin"
	"weida/broker/api/adminclient"
)

// Limits of a connection to the port. A body has no limit here, because the node has its own.
const (
	headerTimeout = 10 * time.Second
	idleTimeout   = time.Minute
)

// Options configure Run.
type Options struct {
	Browser bool      // open the console in the user's browser
	Out     io.Writer // gets the console's URL
	Notes   io.Writer // gets diagnostics
}

// Run serves the console until ctx ends. It fails at once if no node answers, or if the nodes refuse the key.
func Run(ctx context.Context, cluster *adminclient.Client, o Options) error {
	if _, err := cluster.Version(ctx); err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	secret := rand.Text()
	server := &http.Server{
		Handler: newHandler(cluster, secret), ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // Serve reports the end

	url := fmt.Sprintf("http://%s/#token=%s", l.Addr(), secret) // a browser sends no fragment
	if _, err := fmt.Fprintln(o.Out, url); err != nil {
		return errors.Join(err, l.Close())
	}
	fmt.Fprintln(o.Notes, "this address has the permissions of your key, so keep it private; Ctrl-C ends the console")
	if o.Browser {
		defer openBrowser(url, func(err error) {
			fmt.Fprintf(o.Notes, "! no browser was opened: %v; open the address yourself\n", err)
		})()
	}
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// newHandler serves the page from this program, and passes its requests to a node.
func newHandler(cluster *adminclient.Client, secret string) http.Handler {
	return requireLoopbackHost(admin.WithPage(requireOwnPage(secret, newProxy(cluster))))
}
