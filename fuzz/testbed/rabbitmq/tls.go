package rabbitmq

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"weida/fuzz/testbed/testca"
)

// distributionOptions makes both ends of a connection between Erlang nodes verify each other.
const distributionOptions = `[{server, [%s, {fail_if_no_peer_cert, true}]}, {client, [%[1]s]}].` + "\n"

// writePeerTLS writes the files for TLS between the nodes into the cluster's directory. It returns the arguments for an
// Erlang VM. RabbitMQ's scripts split those at spaces, so the path is relative to a node's directory.
func writePeerTLS(dir string) (args string, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	f, err := testca.WritePeerFiles(dir)
	if err != nil {
		return "", err
	}
	both := fmt.Sprintf("{cacertfile, %q}, {certfile, %q}, {keyfile, %q}, {verify, verify_peer}, {versions, ['tlsv1.3']}",
		f.Root, f.Cert, f.Key)
	err = os.WriteFile(filepath.Join(dir, "tls.config"), fmt.Appendf(nil, distributionOptions, both), 0o600)
	return " -proto_dist inet_tls -ssl_dist_optfile ../tls.config", err
}

// CheckPeerTLS returns an error unless the first node is connected to each other node over TLS.
func (c *Cluster) CheckPeerTLS() error {
	out, err := c.Nodes[0].Control("eval",
		"[N || N <- nodes(), {ok, {net_address, _, _, tls, _}} <- [net_kernel:node_info(N, address)]].")
	for _, x := range c.Nodes[1:] {
		if err == nil && !strings.Contains(string(out), x.Name) {
			err = fmt.Errorf("%s is not among the nodes that are connected over TLS: %s", x.Name, out)
		}
	}
	return err
}
