package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"weida/broker/access"
	"weida/broker/access/sso"
	"weida/broker/admin"
	"weida/broker/admin/httpapi"
	"weida/broker/endpoint"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitapi"
	"weida/broker/session"
	"weida/broker/session/gateway"
	"weida/internal/host/socket"
)

// httpPorts are the HTTP servers of a node. Each is nil unless it is configured.
type httpPorts struct {
	admin, api, https, monitor *httpServer
	messages                   *gateway.Gateway
	handlers                   admin.Ports
	issuers                    *sso.Issuers // set before listen
}

// listen opens the configured ports. After an error the caller must still call close.
func (p *httpPorts) listen(c *Config, node *admin.Operations, keys access.Keys, messages *gateway.Gateway,
	https *httpsPort, rabbit rabbitapi.Options,
) (err error) {
	p.messages = messages
	o := admin.Options{
		Version: c.Version, Node: c.Name, Profile: c.Profile, Log: c.Log,
		Messages: messages, LoopbackMessages: c.AdminMessages, StallTime: c.test.HTTPStall,
		OutdatedArguments: definitions.Outdated, Operations: node,
	}
	authority, err := c.Identity.Authority()
	if err != nil {
		return err
	}
	o.Authority = string(authority)
	handlers := admin.NewPorts(node, o)
	p.handlers = handlers
	rabbitAPI := admin.RabbitMQAPI{Reword: rabbitapi.Reword}
	if c.RabbitMQAPI {
		rabbit.Admin = handlers.API(keys)
		rabbitAPI.Serve = rabbitapi.New(rabbit).Serve
	}
	if c.Admin != "" {
		host, _, err := net.SplitHostPort(c.Admin)
		if ip := net.ParseIP(host); err != nil || ip == nil || !ip.IsLoopback() {
			return fmt.Errorf("the admin address %q is not a loopback address with a port, such as 127.0.0.1:7444; "+
				"nothing was started; that port has no authentication, so it listens on this machine only; set `api` "+
				"to administer the node from other hosts", c.Admin)
		}
	}
	loopback := handlers.WithRabbitMQAPI(rabbitAPI, keys, handlers.Loopback())
	if p.admin, err = listenHTTP("admin", c.Admin, loopback, nil, c.Log); err != nil {
		return err
	}
	secure := endpoint.NamedServerTLS(c.Identity, c.ownAddresses()...)
	if p.api, err = listenHTTP("api", c.API, handlers.API(keys), secure, c.Log); err != nil {
		return err
	}
	if https.source != nil {
		page := admin.WithPage(handlers.API(keys)) // the page has the form for the token
		page = p.issuers.WithLogins(admin.WithOrigins(p.issuers.Origins, page))
		handler := httpapi.MarkHTTPS(handlers.WithRabbitMQAPI(rabbitAPI, keys, page))
		p.https, err = listenHTTP("https", c.HTTPS.Listen, handler, https.source.TLS(), c.Log)
		if err != nil {
			return err
		}
		https.bound.Store(p.https.addr)
	}
	p.monitor, err = listenHTTP("monitor", c.Monitor, handlers.Monitor(), nil, c.Log)
	return err
}

// ownAddresses returns the addresses at which the configuration says that others reach this node.
func (c *Config) ownAddresses() []string {
	addresses := []string{c.Advertise}
	for _, s := range c.Seeds {
		if s.Fingerprint == c.Identity.Fingerprint().String() {
			addresses = append(addresses, s.Address)
		}
	}
	return addresses
}

// close closes all ports at the same time.
func (p *httpPorts) close() error {
	var closing sync.WaitGroup
	servers := []*httpServer{p.admin, p.api, p.https, p.monitor}
	errs := make([]error, len(servers))
	for i, s := range servers {
		if s != nil {
			closing.Go(func() { errs[i] = s.close() })
		}
	}
	closing.Wait()
	p.messages.Close()
	return errors.Join(errs...)
}

// httpServer serves one HTTP port.
type httpServer struct {
	addr    *net.TCPAddr
	log     *slog.Logger
	http    *http.Server
	serving sync.WaitGroup
}

// listenHTTP starts the server of the setting with that name, with TLS unless secure is nil. It returns nil if the
// address is empty.
func listenHTTP(name, address string, h http.Handler, secure *tls.Config, log *slog.Logger) (s *httpServer, _ error) {
	if address == "" {
		return s, nil
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return nil, fmt.Errorf("the %s address %q is not of the form HOST:PORT; nothing was started", name, address)
	}
	l, err := socket.ListenTCP(address)
	if err != nil {
		return nil, &endpoint.AddressError{Addr: address, Err: err}
	}
	addr, _ := l.Addr().(*net.TCPAddr) // the network is tcp
	s = &httpServer{addr: addr, log: log.With("port", name), http: admin.NewServer(h)}
	s.http.ErrorLog = slog.NewLogLogger(s.log.Handler(), slog.LevelWarn)
	s.serving.Go(func() {
		if err := s.http.Serve(admin.NewListener(l, secure, s.log)); !errors.Is(err, http.ErrServerClosed) {
			s.log.Error("an HTTP port stopped; queues keep serving", "err", err)
		}
	})
	return s, nil
}

// address returns nil for a port that is not configured.
func (s *httpServer) address() net.Addr {
	if s == nil {
		return nil
	}
	return s.addr
}

// close gives running requests as long to finish as client sessions get.
func (s *httpServer) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), session.StopTimeout)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		s.log.Warn("admin requests did not end in time; their outcome is indeterminate")
		err = nil
	}
	err = errors.Join(err, s.http.Close())
	s.serving.Wait()
	return err
}
