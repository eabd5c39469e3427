//go:build full

package login

import (
	"crypto/x509"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/testca"
	"weida/fuzz/testbed/virtual"
)

const lifetime = time.Minute

// rig is a node whose issuer knows ann as the admin ops.
type rig struct {
	*inprocess.Cluster
	provider *issuer.Provider
	request  Request
}

func start(t *testing.T) *rig {
	company, dir := testca.New(t), t.TempDir()
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	host := net.ParseIP(virtual.Host(t))
	pair := company.Server(x509.ECDSA, func(c *x509.Certificate) { c.IPAddresses = []net.IP{host} })
	r := &rig{provider: issuer.Start(t)}
	r.Cluster = inprocess.Start(t, 1, inprocess.Seedless, func(c *broker.Config) {
		c.Connectors = filepath.Join(dir, "files")
		c.HTTPS = broker.HTTPSListener{
			Listen: virtual.AnyPort(t), Chain: write("chain", pair.Cert+company.Intermediate.Cert), Key: write("key", pair.Key),
		}
	})
	r.request = Request{
		Context: filepath.Join(dir, "ann"), URLs: []string{"https://" + r.Any().HTTPSAddr().String() + "/#/"},
		CAFile: write("ca", company.Root.Cert), Notes: io.Discard,
	}
	ops := &control.ClientSpec{Role: control.AdminRole}
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "ops", Client: ops})
	r.setIssuer("company", r.provider.Spec(issuer.Rule("sub", "ann", "ops")))
	r.provider.SetPerson(issuer.Claims{"sub": "ann"}, lifetime)
	return r
}

func (r *rig) setIssuer(name string, spec *control.IssuerSpec) {
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindIssuer, Name: name, Issuer: spec})
	time.Sleep(time.Second) // the node fetches the description
}

func (r *rig) logIn() {
	r.T.Helper()
	dir, me, err := r.request.Run(r.Ctx)
	if err != nil || dir != r.request.Context || me.Name != "ops" {
		r.T.Fatalf("the login is %s, %+v, %v", dir, me, err)
	}
}

// command does what a new process does.
func (r *rig) command() error {
	s, err := Open(r.request.Context)
	if err != nil {
		return err
	}
	if _, err := s.Token(r.Ctx); err != nil {
		return err
	}
	a, err := s.Admin()
	if err != nil {
		return err
	}
	defer a.Close()
	queue := adminclient.NewManifest(control.KindQueue, "q", control.QueueSpec{})
	_, err = a.Apply(r.Ctx, queue, adminclient.ChangeOptions{})
	return err
}

func (r *rig) want(err error, status int, part string) {
	r.T.Helper()
	if err == nil || exit.Status(err) != status || !strings.Contains(err.Error(), part) {
		r.T.Errorf("the error is %v, want status %d and %q", err, status, part)
	}
}

func TestLoginIsRenewedUntilTheLogout(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.logIn()
		if file, err := os.Stat(filepath.Join(r.request.Context, fileName)); err != nil || file.Mode().Perm() != 0o600 {
			t.Errorf("the file is %v, %v", file, err)
		}
		time.Sleep(2 * lifetime)
		var commands sync.WaitGroup
		for range 4 {
			commands.Go(func() {
				if err := r.command(); err != nil {
					t.Error(err)
				}
			})
		}
		commands.Wait()
		if _, renewals := r.provider.Sessions(); renewals != 1 {
			t.Errorf("commands side by side have renewed the login %d times", renewals)
		}

		r.provider.SetDown(true)
		time.Sleep(lifetime * 3 / 4)
		r.Check(r.command())
		time.Sleep(lifetime)
		r.want(r.command(), exit.Unreachable, "did not renew the login")
		r.provider.SetDown(false)
		r.Check(os.Mkdir(filepath.Join(r.request.Context, "login.lock"), 0o700)) // as a killed command leaves it
		r.Check(r.command())

		s, err := Open(r.request.Context)
		r.Check(err)
		r.Check(s.Logout(r.Ctx))
		r.want(r.command(), exit.Refused, "the login has ended")
		if open, _ := r.provider.Sessions(); open != 0 {
			t.Error("the provider would still renew the login")
		}
		r.request.URLs, r.request.CAFile = nil, ""
		r.logIn()
	})
}

func TestIDTokenServesIfOnlyThatHasTheAudience(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		spec := r.provider.Spec(issuer.Rule("sub", "ann", "ops"))
		spec.Audience = issuer.ClientID
		r.setIssuer("company", spec)
		r.logIn()
	})
}

func TestFailedLoginsNameTheCauseAndWriteNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		fails := func(request Request, status int, part string) {
			t.Helper()
			_, _, err := request.Run(r.Ctx)
			r.want(err, status, part)
		}
		other := r.request
		other.CAFile = ""
		fails(other, exit.Unreachable, "--ca")
		other.URLs = []string{"http://127.0.0.1:0"}
		fails(other, exit.Usage, "https://HOST:PORT")
		r.provider.SetPerson(nil, 0)
		fails(r.request, exit.Refused, "access_denied")
		r.provider.SetPerson(issuer.Claims{"sub": "eve"}, lifetime)
		fails(r.request, exit.Refused, `the subject "eve"`)
		r.provider.SetPerson(issuer.Claims{"sub": "ann", "aud": "else"}, lifetime)
		fails(r.request, exit.Refused, `no JWT for the audience "weida"`)
		second := issuer.Start(t)
		second.SetDown(true)
		r.setIssuer("second", second.Spec())
		fails(r.request, exit.Usage, "--issuer: company or second")
		r.request.Issuer = "second"
		fails(r.request, exit.Unreachable, "has not reached the provider")
		if IsFolder(r.request.Context) {
			t.Error("a failed login has written its file")
		}
	})
}
