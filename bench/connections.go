package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/amqp"
	"weida/bench/internal/load"
	"weida/internal/testbed"
)

// connectionsBench is `bench connections`.
type connectionsBench struct {
	connections int
	plaintext   bool
	rest        time.Duration

	tls *tls.Config // of the clients; nil with plaintext
}

// targetConnections is the size that the target assumes.
const targetConnections = 5000

// connectionsCost is the cost of idle AMQP connections on one node.
type connectionsCost struct {
	Connections int     `json:"connections"`
	TLS         bool    `json:"tls"`
	RSSBefore   int64   `json:"rss_before_bytes"`
	RSS         int64   `json:"rss_bytes"`
	PeakRSS     int64   `json:"peak_rss_bytes"`
	Cores       float64 `json:"idle_cores"`
}

func (o *connectionsBench) command(r *run) *cobra.Command {
	c := &cobra.Command{Use: "connections", Short: "Many idle AMQP connections: the memory of their node"}
	f := c.Flags()
	f.IntVar(&o.connections, "connections", targetConnections, "number of connections")
	f.BoolVar(&o.plaintext, "plaintext", false, "connect without TLS")
	f.DurationVar(&o.rest, "rest", 30*time.Second, "how long the connections idle before the memory is measured")
	f.BoolVar(&r.gate, "gate", false, gateUsage+"; only the default size has a target")
	return c
}

func (o *connectionsBench) prepare(*run) error {
	if o.connections <= 0 || o.rest <= 0 {
		return errors.New("--connections and --rest must be positive")
	}
	return nil
}

func (o *connectionsBench) measure(ctx context.Context, r *run) error {
	r.announce(plural(o.connections, "idle connection"))
	spec := clusterSpec{queues: 1, replicas: 1, amqp: true}
	if !o.plaintext {
		chain, key := filepath.Join(r.dir, "chain.pem"), filepath.Join(r.dir, "key.pem")
		roots, err := writeCertificate(chain, key)
		if err != nil {
			return err
		}
		o.tls = &tls.Config{RootCAs: roots}
		spec.configure = func(_ *testbed.Node, file testbed.NodeFile) {
			file["https"], file["certificate"] = "127.0.0.1:0", map[string]string{"chain": chain, "key": key}
		}
	}
	if err := r.withCluster(ctx, spec, o.measureConnections); err != nil {
		return err
	}
	if o.connections == targetConnections {
		r.below("MiB of peak RSS of their node", float64(r.Connections.PeakRSS)/(1<<20), 256)
	}
	return nil
}

func (o *connectionsBench) measureConnections(ctx context.Context, r *run, n *cluster) (err error) {
	c := &connectionsCost{Connections: o.connections, TLS: !o.plaintext}
	r.Connections = c
	urls, err := n.amqpURLs(ctx)
	if err != nil {
		return err
	}
	url := urls[0]
	if c.TLS {
		url = strings.Replace(url, "amqp:", "amqps:", 1)
	}
	if c.RSSBefore, _, err = n.memory(); err != nil {
		return err
	}
	const atOnce = 32
	body, open := new(load.Bodies).Next(smallBody), make([]*amqp.Idle, o.connections)
	err = forEach(len(open), atOnce, func(i int) (err error) { // after a failure, the connections end with the node
		open[i], err = amqp.DialIdle(url, o.tls, queueName(0), body)
		return err
	})
	if err != nil {
		return err
	}
	if c.Cores, err = n.idleCores(ctx, o.rest); err != nil {
		return err
	}
	if c.RSS, c.PeakRSS, err = n.memory(); err != nil {
		return err
	}
	return forEach(len(open), atOnce, func(i int) error { return open[i].Close() })
}

// writeCertificate writes a self-signed certificate for the loopback address and its key, and returns a pool with it.
func writeCertificate(chainPath, keyPath string) (*x509.CertPool, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	chain, roots := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), x509.NewCertPool()
	roots.AppendCertsFromPEM(chain)
	return roots, errors.Join(os.WriteFile(chainPath, chain, 0o600),
		os.WriteFile(keyPath, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
}

func (r *report) connectionsLines(w io.Writer) {
	c := r.Connections
	if c == nil {
		return
	}
	transport := "without TLS"
	if c.TLS {
		transport = "with TLS"
	}
	fmt.Fprintf(w, "\n%s to one node, %s\n", plural(c.Connections, "idle AMQP connection"), transport)
	fmt.Fprintf(w, "  RSS %s (peak %s), and %s before; %.1f KiB for each; %.3f cores\n", mib(c.RSS), mib(c.PeakRSS),
		mib(c.RSSBefore), float64(c.RSS-c.RSSBefore)/float64(c.Connections<<10), c.Cores)
}
