package adminclient

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"weida/broker/api/status"
)

// These responses keep their JSON, because the command line prints it unchanged.
type (
	// Cluster is the state of all nodes and groups.
	Cluster struct {
		status.ClusterStatus
		Raw
	}
	// Verdict is the result of a check.
	Verdict struct {
		status.Verdict
		Raw
	}
)

// Cluster returns the state of all nodes and groups, the worst first.
func (c *Client) Cluster(ctx context.Context) (*Cluster, error) {
	return get[Cluster](ctx, c, "/v1/cluster")
}

// DormantListed is how many of the dormant queues in the same state BriefCluster lists.
const DormantListed = 20

// BriefCluster is Cluster without most of the dormant queues. GroupState.Unlisted counts them.
func (c *Client) BriefCluster(ctx context.Context) (*Cluster, error) {
	query := url.Values{"dormant": {strconv.Itoa(DormantListed)}}
	return call[Cluster](ctx, c, Request{Path: "/v1/cluster", Query: query})
}

// SettledCluster is BriefCluster. A new cluster raises its version just after its start, so SettledCluster
// waits briefly while no node holds the version back.
func (c *Client) SettledCluster(ctx context.Context) (cluster *Cluster, err error) {
	deadline := time.Now().Add(2 * time.Second)
	err = Poll(ctx, func() (bool, error) {
		if cluster, err = c.BriefCluster(ctx); err != nil {
			return true, err
		}
		v := &cluster.ClusterVersion
		return v.Current >= v.Target || len(v.HeldBackBy) > 0 || time.Now().After(deadline), nil
	})
	return cluster, err
}

// Check runs a check, such as status.CheckLeaderless. The checks for a stop take the name of a node or a zone.
func (c *Client) Check(ctx context.Context, check string, node ...string) (*Verdict, error) {
	path := "/v1/check/" + check
	for _, name := range node {
		path += "/" + url.PathEscape(name)
	}
	return get[Verdict](ctx, c, path)
}

// Status returns a summary of the node.
func (c *Client) Status(ctx context.Context) (*status.Status, error) {
	return get[status.Status](ctx, c, "/v1/status")
}

// LocalGroups returns what the node knows of its own groups.
func (c *Client) LocalGroups(ctx context.Context) (*status.Facts, error) {
	return get[status.Facts](ctx, c, "/v1/local/groups")
}

// Version returns the node's build.
func (c *Client) Version(ctx context.Context) (*status.Version, error) {
	return get[status.Version](ctx, c, "/version")
}

// Metrics returns the node's metrics as Prometheus text, summed over its queues.
func (c *Client) Metrics(ctx context.Context) (string, error) { return c.text(ctx, "/metrics") }

// OpenAPI returns the node's description of its API as YAML.
func (c *Client) OpenAPI(ctx context.Context) (string, error) { return c.text(ctx, "/v1/openapi.yaml") }

// Authority returns the certificate that verifies the node's api port, as PEM.
func (c *Client) Authority(ctx context.Context) (string, error) { return c.text(ctx, "/v1/ca.pem") }

func (c *Client) text(ctx context.Context, path string) (string, error) {
	response, err := c.Do(ctx, Request{Path: path})
	if err != nil {
		return "", err
	}
	return string(response.Body), nil
}

// Whoami returns the caller's name, role and permissions.
func (c *Client) Whoami(ctx context.Context) (*status.Caller, error) {
	return get[status.Caller](ctx, c, "/v1/whoami")
}
