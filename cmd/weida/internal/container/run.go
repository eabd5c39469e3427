package container

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/container/ready"
	"weida/cmd/weida/internal/dev"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/server"
)

const (
	nodeName = "n1"
	loopback = "127.0.0.1"
	// stopWait for the acks of open deliveries is well below the 10 s after which an engine kills a container.
	stopWait = control.Duration(2 * time.Second)
)

// Options describe a container.
type Options struct {
	Root        string   // the directory in which the paths of mounted files begin
	Environment []string // as in os.Environ
	Dir         string   // for the node's keys and data
	Manifests   []string // files or directories besides the mounted ones
	Memory      int64    // the node's memory budget, or 0
	Redo        bool     // the node has a redo file
	Version     status.Version

	Stdout, Stderr io.Writer // must not block
}

// start holds what one start of the node needs.
type start struct {
	Options
	settings  *settings
	resources []*adminclient.Manifest
	user      string // the default user, or ""
	password  string
	roots     *x509.CertPool
	setUp     chan struct{} // closed when applications may connect
	http      *httpPort     // nil until then
}

// Run runs the node until ctx ends.
func Run(ctx context.Context, o Options) error {
	s := &start{Options: o, setUp: make(chan struct{})}
	if err := s.read(); err != nil {
		return err
	}
	config := filepath.Join(o.Dir, nodeName+".yaml")
	f, err := s.prepare(config)
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w; the user %d cannot use %s; run the container as the user that owns the volume, or use a "+
			"new volume", err, os.Getuid(), o.Dir)
	}
	if err != nil {
		return err
	}
	err = server.RunFile(ctx, config, f, o.Version, s.setUp, func(n *broker.Node, _ *nodefile.File) error {
		return s.open(ctx, n)
	})
	if s.http != nil {
		err = errors.Join(err, s.http.close(), ready.Remove(o.Dir))
	}
	return err
}

// read reads the variables and all mounted files, and logs what has no effect.
func (s *start) read() (err error) {
	if s.settings, err = readSettings(s.Root, s.Environment); err != nil {
		return fmt.Errorf("%w; nothing was started", err)
	}
	defined, err := s.settings.readDefinitions()
	if err != nil {
		return fmt.Errorf("%w\nnothing was started", err)
	}
	manifests, err := s.settings.readManifests(s.Manifests)
	if err != nil {
		return err
	}
	s.resources = slices.Concat(defined, manifests)
	if login := s.settings.defaultLogin(defined, manifests); login != nil {
		s.resources, s.user, s.password = append(s.resources, login), login.Name, login.Password.Text
	}
	rabbitNodes, _ := filepath.Glob(filepath.Join(filepath.Dir(s.Dir), "*@*")) // none after an error
	if len(rabbitNodes) > 0 {
		s.settings.note("the volume has RabbitMQ's data, which is neither read nor changed")
	}
	for _, note := range s.settings.notes {
		fmt.Fprintln(s.Stderr, "weida: note: "+note)
	}
	return nil
}

// prepare writes the node's files. Only the keys and the data outlast a start.
func (s *start) prepare(config string) (*nodefile.File, error) {
	trust, err := dev.TrustList(s.Dir)
	if err != nil {
		return nil, err
	}
	if s.roots, err = writeIssuer(s.Dir); err != nil {
		return nil, err
	}
	const anyPort = loopback + ":0"
	f := &nodefile.File{
		Name: nodeName, Data: nodeName, Listen: anyPort, Admin: anyPort, AdminMessages: new(true), HTTPS: anyPort,
		Issuer: issuerFile, RabbitMQAPI: new(true), Memory: s.Memory, Connectors: &nodefile.Connectors{Dir: "files"},
		Redo: s.Redo, AllowVolatileData: true, Trust: trust, AMQP: &nodefile.AMQP{
			Listen: net.JoinHostPort(s.settings.amqpHost, s.settings.amqpPort), Declare: "admin", Plaintext: true,
			StopWait: new(stopWait),
		},
	}
	return f, nodefile.Write(config, f)
}

// open applies the resources, and then lets applications in.
func (s *start) open(ctx context.Context, n *broker.Node) (err error) {
	if err := ready.Remove(s.Dir); err != nil { // a killed node has left it
		return err
	}
	admin := "http://" + n.AdminAddr().String()
	a := adminclient.New(admin)
	defer a.Close()
	if err := replaceDefaultUser(ctx, a, s.Dir, s.user); err != nil {
		return err
	}
	if err := apply.AtStart(adminclient.WithConsent(ctx), a, s.resources, s.Stderr); err != nil {
		return fmt.Errorf("the mounted files cannot be applied, so the node stops:\n%w", err)
	}
	err = nodefile.Write(filepath.Join(s.Dir, "context.yaml"), client.ContextFile{
		Addresses: []string{n.Addr().String()}, Nodes: []string{n.Fingerprint().String()}, Admin: admin,
		Keys: "keys", Name: "client",
	})
	if err != nil {
		return err
	}
	https := newHTTPSPort(n.HTTPSAddr(), s.roots)
	if s.user != "" {
		if err := https.logIn(ctx, s.user, s.password); err != nil {
			return err
		}
	}
	s.http, err = openHTTPPort(net.JoinHostPort(s.settings.httpHost, s.settings.httpPort), https)
	if err != nil {
		return err
	}
	close(s.setUp)
	ports := ready.Ports{Admin: n.AdminAddr().String(), AMQP: n.AMQPAddr().String(), HTTP: s.http.address.String()}
	if err := ports.Write(s.Dir); err != nil {
		return err
	}
	s.announce(ports)
	return nil
}

// announce ends with the words for which Testcontainers waits.
func (s *start) announce(p ready.Ports) {
	fmt.Fprintf(s.Stdout, "weida %s for development and tests: one node, without TLS\n", s.Version.Version)
	fmt.Fprintf(s.Stdout, "amqp      %s\nhttp      %s     # the console, /api/ and messages\n", p.AMQP, p.HTTP)
	if s.user != "" {
		fmt.Fprintf(s.Stdout, "user      %s\n", s.user)
	}
	fmt.Fprintln(s.Stdout, "Server startup complete")
}
