package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/internal/host/certs"
	"weida/internal/host/wait"
)

// HTTPSListener configures the port that serves the routes of Config.API with an ordinary certificate. Callers are
// identified by their tokens. The files are read again when they change.
type HTTPSListener struct {
	// Listen is the TCP address, on any interface. Port 0 takes a free one; "" disables it.
	Listen string
	// Advertise is the host:port at which clients reach Listen. By default it is the node's host, with Listen's port.
	Advertise string
	// Chain and Key are the paths of the operator's certificates and key, as PEM.
	Chain, Key string
	// Issuer is the path of the file with which the node signs its own certificates. It is used if Chain is "".
	Issuer string
}

// httpsPort knows the certificate and the address of a node's https port. The zero value is a node without one.
type httpsPort struct {
	config HTTPSListener
	source *certs.Source
	bound  atomic.Pointer[net.TCPAddr] // nil until the port is open
}

// load reads the certificate, so that a mistake shows before the node recovers its data.
func (p *httpsPort) load(c HTTPSListener) (err error) {
	if p.config = c; c.Listen == "" {
		return nil
	}
	if c.Chain == "" && c.Issuer == "" {
		return errors.New("the https port has neither a chain nor an issuer; nothing was started")
	}
	if p.source, err = certs.Open(certs.Files{Chain: c.Chain, Key: c.Key, Issuer: c.Issuer}, time.Now); err != nil {
		return fmt.Errorf("the certificate of the https port cannot be used: %w; nothing was started", err)
	}
	return nil
}

// httpsPollEvery is the interval at which a node reads its certificate's files.
const httpsPollEvery = time.Second

// follow reloads the certificate and logs each new problem, until ctx ends. messaging returns the node's address.
func (p *httpsPort) follow(ctx context.Context, log *slog.Logger, messaging func() string) {
	logged := ""
	for {
		host, _, _ := net.SplitHostPort(p.address(messaging())) // it is "" while the address is not known
		reloaded, state := p.source.Poll(host), p.certificate(messaging())
		if reloaded {
			log.Info("the https port serves a new certificate", "expires", time.Unix(state.NotAfter, 0).UTC())
		}
		if state.Problem != "" && state.Problem != logged {
			log.Warn("the certificate of the https port needs attention", "detail", state.Problem)
		}
		logged = state.Problem
		if !wait.Tick(ctx, httpsPollEvery) {
			return
		}
	}
}

// address returns the host:port at which clients reach the port, or "" if that is not known. messaging is the node's
// address in the registry.
func (p *httpsPort) address(messaging string) string {
	switch bound := p.bound.Load(); {
	case bound == nil:
		return ""
	case p.config.Advertise != "":
		return p.config.Advertise
	case cluster.Dialable(messaging):
		host, _, _ := net.SplitHostPort(messaging) // Dialable has parsed it
		return net.JoinHostPort(host, strconv.Itoa(bound.Port))
	case !bound.IP.IsUnspecified():
		return bound.String()
	}
	return ""
}

// names reports whether the certificate is valid for the host of an address.
func (p *httpsPort) names(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && p.source.Names(host)
}

// describe returns what other nodes and clients learn of the port. It is not known while the node starts.
func (p *httpsPort) describe(messaging string) status.HTTPSNode {
	if p.source == nil {
		return status.HTTPSNode{Known: true}
	}
	address := p.address(messaging)
	if address == "" {
		return status.HTTPSNode{}
	}
	return status.HTTPSNode{
		Known: true, URL: "https://" + address, Port: p.bound.Load().Port, Authority: string(p.source.State().Authority),
		Proxied: p.config.Advertise != "" && !p.names(address),
	}
}

// certificate returns the state of the port's certificate.
func (p *httpsPort) certificate(messaging string) status.CertificateState {
	if p.source == nil {
		return status.CertificateState{}
	}
	s := p.source.State()
	if address := p.address(messaging); s.Problem == "" && p.config.Advertise == "" && address != "" && !p.names(address) {
		remedy := "get one that does, or set httpsAdvertise in the node file"
		if s.Authority != nil {
			remedy = "replace the node's issuer with one from `weida tls issue`"
		}
		s.Problem = fmt.Sprintf("clients are sent to https://%s, but the certificate does not name that host; %s", address,
			remedy)
	}
	return status.CertificateState{
		NotBefore: s.NotBefore.Unix(), NotAfter: s.NotAfter.Unix(), Refused: s.Refused, Problem: s.Problem,
	}
}
