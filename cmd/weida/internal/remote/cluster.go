// Package remote connects to the cluster that a context file names, and explains why a queue does not answer.
package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/login"
	"weida/cmd/weida/internal/nodefile"
	"weida/internal/text/input"
)

// Cluster is the cluster that a context file names. Each call reads the file.
type Cluster struct {
	ContextFlag string // the value of --context; "" selects the default file
	Single      bool   // Dial connects to one node only
}

// Context finds the context file and reads it.
func (r Cluster) Context() (c client.ContextFile, path string, err error) {
	path = client.ContextPath(r.ContextFlag)
	if login.IsFolder(path) {
		return c, path, errNeedsKey(path)
	}
	if err = nodefile.Read(path, &c); !errors.Is(err, fs.ErrNotExist) {
		return c, path, err
	}
	if _, broken := errors.AsType[*input.BrokenLinkError](err); broken {
		return c, path, exit.Errorf(exit.Unreachable, "%w; nothing was sent", err)
	}
	return c, path, exit.Errorf(exit.Unreachable, "no context file at %s; nothing was sent; start a node with `%s "+
		"dev`, or name a file with --context or WEIDA_CONTEXT", path, wording.Self())
}

// Options returns the context's addresses and keys.
func (r Cluster) Options() (client.Options, error) {
	c, path, err := r.Context()
	if err != nil {
		return client.Options{}, err
	}
	return c.Options(path)
}

// Dial connects to the messaging ports.
func (r Cluster) Dial(ctx context.Context) (*client.Client, error) {
	o, err := r.Options()
	if err != nil {
		return nil, err
	}
	o.Lost, o.Single = printReconnect, r.Single
	return client.Dial(ctx, o)
}

// Admin returns a client for the context's admin addresses.
func (r Cluster) Admin() (*adminclient.Client, error) {
	if path := client.ContextPath(r.ContextFlag); login.IsFolder(path) {
		return adminOfLogin(path)
	}
	c, path, err := r.Context()
	if err != nil {
		return nil, err
	}
	addresses := c.Admins
	if c.Admin != "" {
		addresses = append([]string{c.Admin}, c.Admins...)
	}
	if len(addresses) == 0 {
		return nil, exit.Errorf(exit.Unreachable, "%s has no `admin: http://HOST:PORT`, which this command "+
			"needs; nothing was sent; add that line with https and a node's `api` port, which checks this key's permissions, "+
			"or with http and its loopback `admin` port, which checks none; or restart the node with `%s dev`",
			path, wording.Self())
	}
	for i, address := range addresses {
		u, err := url.Parse(address)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Trim(u.Path, "/") != "" {
			return nil, fmt.Errorf("%s: admin: %q is not an address of the form http://HOST:PORT or "+
				"https://HOST:PORT; nothing was sent", path, address)
		}
		addresses[i] = u.Scheme + "://" + u.Host
	}
	addresses = slices.Compact(addresses)
	if !slices.ContainsFunc(addresses, adminclient.IsTLS) {
		return adminclient.New(addresses...), nil
	}
	o, err := c.Options(path)
	if err != nil {
		return nil, err
	}
	return adminclient.Discover(o, addresses...), nil
}

// NodeNames maps node keys to names, and marks the nodes that do not answer. It is empty if a node does not list them.
func NodeNames(ctx context.Context, a *adminclient.Client) map[string]string {
	names := make(map[string]string)
	members, err := a.MembersOfClient(ctx)
	for _, m := range members {
		names[m.Fingerprint] = m.Name
	}
	if err != nil || members != nil {
		return names
	}
	nodes, _ := a.Nodes(ctx) // empty after an error
	for _, n := range nodes {
		names[n.Spec.Fingerprint] = n.Metadata.Name
		if n.Live != nil && !n.Live.Reached {
			names[n.Spec.Fingerprint] += ", which does not answer"
		}
	}
	return names
}

// printReconnect reports a lost connection while the client reconnects.
func printReconnect(err error, timeout time.Duration) {
	var lost *client.LostError
	var refused *wire.Error
	cause := err.Error()
	if errors.As(err, &refused) && refused.To != nil {
		fmt.Fprintf(os.Stderr, "the queue has a new leader (%s), reconnecting\n", refused.To.Addr())
		return
	}
	switch {
	case refused != nil && refused.Code == wire.LeaderChanged:
		fmt.Fprintln(os.Stderr, "the queue's leader is changing, reconnecting")
		return
	case errors.As(err, &lost):
		cause = lost.Err.Error()
	case errors.As(err, &refused): // the rest of the code's text is about a single message
		i, _ := wire.Lookup(refused.Code)
		cause = cmp.Or(strings.TrimSuffix(i.Meaning, "."), refused.Code.String())
	}
	fmt.Fprintf(os.Stderr, "connection lost (%s), trying again for %v\n", cause, timeout)
}
