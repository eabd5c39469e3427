package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/testca"
	"weida/fuzz/testbed/tier"
)

// httpsFolder is a client's folder, as a program that uses HTTP reads it.
type httpsFolder struct {
	URLs              []string
	CAFile, TokenFile string
	token, roots      string
}

func (s *site) text(name string) string {
	s.t.Helper()
	b, err := os.ReadFile(s.path(name))
	s.check(err)
	return string(b)
}

func (s *site) httpsFolder(dir string) (f httpsFolder) {
	s.t.Helper()
	s.check(json.Unmarshal([]byte(s.text(dir+"/https.json")), &f))
	f.token = strings.TrimSpace(s.text(dir + "/" + f.TokenFile))
	if f.CAFile != "" {
		f.roots = s.text(dir + "/" + f.CAFile)
	}
	return f
}

// request sends one request on a new connection. Without a response, the status is 0 and the text is the error.
func (f httpsFolder) request(t *testing.T, method, url, body string) (status int, text string) {
	t.Helper()
	secure := &tls.Config{RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM([]byte(f.roots))
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	if f.token != "" {
		req.Header.Set("Authorization", "Bearer "+f.token)
	}
	resp, err := (&http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(b)
}

// expect sends a GET, whose response must have the status and the text.
func (f httpsFolder) expect(t *testing.T, url string, status int, text string) {
	t.Helper()
	if got, out := f.request(t, "GET", url, ""); got != status || !strings.Contains(out, text) {
		t.Fatalf("GET %s: status %d, want %d and %q:\n%s", url, got, status, text, out)
	}
}

// awaitURLs waits until a node lists so many https ports, and returns them.
func (s *site) awaitURLs(f httpsFolder, url string, n int) (urls []string) {
	s.t.Helper()
	s.await(fmt.Sprintf("%s lists %d https ports", url, n), func() (string, bool) {
		var list status.MemberList
		_, out := f.request(s.t, "GET", url+"/v1/members", "")
		_ = json.Unmarshal([]byte(out), &list) // an error leaves the list empty
		urls = nil
		for _, m := range list.Members {
			if m.HTTPS != "" {
				urls = append(urls, m.HTTPS)
			}
		}
		return out, len(urls) == n
	})
	return urls
}

// awaitFolder returns a client's folder once it lists so many nodes. A slow node may be missing at first.
func (s *site) awaitFolder(client string, n int) (f httpsFolder) {
	s.t.Helper()
	s.await("https.json has every node", func() (string, bool) {
		out := s.run(0, "", "client https "+client)
		f = s.httpsFolder(client)
		return out, len(f.URLs) == n
	})
	return f
}

func (s *site) awaitNewestVersion() {
	s.t.Helper()
	s.until(fmt.Sprint(`"current":`, control.MaxClusterVersion), 1, "status -o json")
}

// checkAuthorityKeyStays fails if a file outside the admin's folder has the authority's key, as text or in binary.
func (s *site) checkAuthorityKeyStays() {
	s.t.Helper()
	text := s.text("c/admin/ca.key")
	block, _ := pem.Decode([]byte(text))
	const scalarAt, scalarBytes = 36, 32 // in the PKCS #8 form of a P-256 key
	secrets := [][]byte{block.Bytes[scalarAt : scalarAt+scalarBytes], []byte(strings.Split(text, "\n")[2])}
	var holders []string
	s.check(filepath.WalkDir(s.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			b, _ := os.ReadFile(path) // a running node may have removed it
			if slices.ContainsFunc(secrets, func(secret []byte) bool { return bytes.Contains(b, secret) }) {
				holders = append(holders, path)
			}
		}
		return nil
	}))
	if !slices.Equal(holders, []string{s.path("c/admin/ca.key")}) {
		s.t.Errorf("the authority's key is in %q", holders)
	}
}

func TestHTTPSOfANewCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.serveThree()
	s.awaitNewestVersion()
	s.run(0, "", "create queue orders --replicas 3 --wait")
	s.run(0, "shop/https.json\nprograms that use AMQP log in as shop,", "client add shop --publish orders")
	s.until("unchanged", 1, "client add shop --publish orders")
	shop := s.httpsFolder("shop")
	info, err := os.Stat(s.path("shop/token"))
	s.check(err)
	if shop.roots != s.text("c/admin/ca.pem") || info.Mode() != 0o600 {
		t.Fatalf("the folder has %+v, and its token has the mode %v", shop, info.Mode())
	}
	first := fmt.Sprint("https://127.0.0.1:", s.ports[0]+1000)
	urls := s.awaitURLs(shop, first, 3)
	if now := s.awaitFolder("shop", 3); !slices.Equal(now.URLs, urls) || now.token != shop.token {
		t.Fatalf("the nodes are at %v, and the folder has %+v", urls, now)
	}
	for _, url := range urls {
		s.await("a publish through "+url+" succeeds", func() (string, bool) {
			status, out := shop.request(t, "POST", url+"/v1/queues/orders/messages", "hello")
			return out, status == http.StatusOK
		})
	}
	shop.expect(t, first+"/v1/nodes", http.StatusForbidden, "the role admin")
	shop.expect(t, first+"/v1/ca.pem", http.StatusOK, shop.roots)
	httpsFolder{roots: shop.roots}.expect(t, first+"/version", http.StatusUnauthorized, "Bearer")

	// The output of `client ca` verifies both ports. The cluster's authority does not vouch for the api port.
	api := fmt.Sprint("https://127.0.0.1:", s.ports[0])
	both := httpsFolder{token: shop.token, roots: s.run(0, "", "client ca")}
	both.expect(t, api+"/version", http.StatusOK, "commit")
	both.expect(t, first+"/version", http.StatusOK, "commit")
	shop.expect(t, api+"/version", 0, "unknown authority")

	// A rotation ends the folder's token and no other, also if it writes to another folder.
	other := httpsFolder{roots: shop.roots, token: strings.TrimSpace(s.stdout("client token add shop"))}
	s.run(exit.Refused, "another folder has the token", "client https shop --out copy")
	s.run(0, "", "client rotate shop --out rotated")
	s.await("the old token is refused", func() (string, bool) {
		status, out := shop.request(t, "GET", first+"/version", "")
		return out, status == http.StatusUnauthorized
	})
	other.expect(t, first+"/version", http.StatusOK, "commit")
	s.httpsFolder("rotated").expect(t, first+"/version", http.StatusOK, "commit")

	// An added node has a certificate from the same authority, also for the name that it was given.
	s.run(exit.Usage, "overlap with the https port", fmt.Sprint("node add --out c n4=127.0.0.1:", s.ports[0]+999))
	s.run(0, "", "tls issue n1 --https-name mq.test --https-name lb.test --out again")
	add := "node add --out c --https-name mq.test n4=" + s.address()
	s.run(0, "use --https-name mq.test --https-name lb.test", add+" --dry-run")
	if out := s.run(0, "", add+" --dry-run --https-name lb.test"); strings.Contains(out, "certificate of n4") {
		t.Errorf("a node that gets all names has a warning:\n%s", out)
	}
	out := s.run(0, "which the cluster's ca.pem verifies", add)
	if !strings.Contains(out, "tls issue n4 --https-name mq.test --https-name lb.test --out c`") {
		t.Errorf("no warning says how to add the name that n4 lacks:\n%s", out)
	}
	s.serve("c/n4", "")
	other.expect(t, s.awaitURLs(other, first, 4)[3]+"/version", http.StatusOK, "commit")
	s.run(0, "for 127.0.0.1, mq.test, localhost", "tls issue n4 --out again")

	s.await("a backup succeeds", func() (string, bool) {
		status, out := s.try("backup", "--out", "all.backup")
		return out, status == 0
	})
	s.checkAuthorityKeyStays()
}

// stdout runs a command that must succeed, and returns its standard output.
func (s *site) stdout(command string) string {
	s.t.Helper()
	status, out, notices := s.streams(strings.Fields(command)...)
	if status != 0 {
		s.t.Fatalf("weida %s: status %d:\n%s", command, status, notices)
	}
	return out
}

// A cluster without the port gets it from one command. Its clients keep their keys.
func TestHTTPSOfAnExistingCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --no-https --out c n1="+s.address())
	n1 := s.serve("c/n1", "")
	s.awaitNewestVersion()
	s.run(0, "", "client add shop")
	s.absent("shop/token")
	s.run(exit.Refused, "no node is known to serve https", "client https shop")
	s.run(exit.Usage, "has no ca.key", "tls issue --out c")
	s.run(0, "", "client add ops --role admin")

	s.write("c/admin/ca.pem", "mine")
	s.run(exit.Usage, "never overwritten", "tls init --out c")
	s.check(os.Rename(s.path("c/admin/ca.pem"), s.path("c/admin/node.yaml")))
	s.run(exit.Usage, "is a node's folder", "tls init --out c")
	s.check(os.Remove(s.path("c/admin/node.yaml")))
	s.run(0, fmt.Sprintf("https: \"127.0.0.1:%d\"\n    issuer: issuer.pem", s.ports[0]+1000), "tls init --out elsewhere")
	roots := s.text("c/admin/ca.pem")
	s.run(0, "copy c/n1/node.yaml too", "tls init --out c")
	s.check(n1.stop())
	n1 = s.serve("c/n1", "")

	context := s.text("shop/context.yaml")
	s.until("client/shop configured", 1, "client https shop")
	shop := s.httpsFolder("shop")
	shop.expect(t, shop.URLs[0]+"/version", http.StatusOK, "commit")
	if shop.roots != roots || s.text("shop/context.yaml") != context {
		t.Error("the authority or the client's context has changed")
	}
	s.run(exit.Usage, "not the context of a current client ops", "client https ops --out shop")
	s.run(exit.Refused, "no node \"n9\"", "tls issue n9 --out c")

	// Another admin makes no second authority by mistake, and is told that its new node lacks the port.
	s.run(exit.Refused, "the cluster has an authority", "tls init --out other --context ops/context.yaml")
	s.absent("ops/ca.key")
	s.run(0, "n2 has no https port", "node add --dry-run --out other --context ops/context.yaml n2="+s.address())
	s.run(0, "n2 has no https port", "node add --out other --context ops/context.yaml n2="+s.address())

	// A new authority reaches the running node.
	s.run(0, "", "tls init --force --out c --context ops/context.yaml")
	s.await("the node serves the new authority", func() (string, bool) {
		status, out := httpsFolder{token: shop.token, roots: s.text("ops/ca.pem")}.request(t, "GET",
			shop.URLs[0]+"/version", "")
		return out + n1.output(), status == http.StatusOK
	})
	s.run(exit.Usage, "from another authority", "tls issue n1 --out c")
	s.write("shop/ca.pem", roots+s.text("ops/ca.pem"))
	s.run(0, "", "client https shop")
	if s.text("shop/ca.pem") != s.text("ops/ca.pem") {
		t.Error("the client still trusts the old authority")
	}
}

// serveCompanyChain starts a node with a company's certificate, and returns the folder of the client shop.
func (s *site) serveCompanyChain(company *testca.Company, server testca.Pair) (*node, httpsFolder) {
	s.t.Helper()
	s.run(0, "", "init --out c n1="+s.address())
	s.write("c/n1/node.yaml", s.text("c/n1/node.yaml")+"certificate: {chain: chain.pem, key: key.pem}\n")
	s.write("c/n1/key.pem", server.Key)
	s.write("c/n1/chain.pem", company.Intermediate.Cert+server.Cert)
	s.run(exit.Usage, "c/n1/chain.pem is in the wrong order", "serve --config c/n1/node.yaml")
	s.absent("c/n1/data")
	s.write("c/n1/chain.pem", server.Cert+company.Intermediate.Cert)
	n := s.serve("c/n1", "")
	s.awaitNewestVersion()
	s.run(0, "", "client add shop --publish * --consume *")
	shop := s.httpsFolder("shop")
	if s.absent("shop/ca.pem"); shop.CAFile != "" {
		s.t.Errorf("the client has the caFile %q", shop.CAFile)
	}
	shop.roots = company.Root.Cert
	return n, shop
}

func TestHTTPSWithACompanyChain(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s, company := newSite(t), testca.New(t)
	n1, shop := s.serveCompanyChain(company, company.Server(x509.RSA))
	version, metrics := shop.URLs[0]+"/version", fmt.Sprintf("http://127.0.0.1:%d/metrics", s.ports[0]+1)
	shop.expect(t, version, http.StatusOK, "commit")

	ends := time.Now().Add(time.Hour)
	next := company.Server(x509.ECDSA, func(c *x509.Certificate) { c.NotAfter = ends })
	s.write("c/n1/chain.pem", next.Cert+company.Intermediate.Cert)
	s.untilStatusSays("is the wrong key")
	s.await("the log names the fault", func() (string, bool) { return n1.output(), n1.logged("is the wrong key") })
	s.run(exit.Unhealthy, `"fail","found":"c/n1/key.pem is the wrong key`, "doctor -o json --config c/n1/node.yaml")
	shop.expect(t, version, http.StatusOK, "commit")
	shop.expect(t, metrics, http.StatusOK, "\nweida_https_certificate_refused 1\n")

	s.write("c/n1/key.pem", next.Key)
	s.untilStatusSays("expires at")
	shop.expect(t, version, http.StatusOK, "commit")
	shop.expect(t, metrics, http.StatusOK, fmt.Sprintln("not_after_timestamp_seconds", float64(ends.Unix())))

	// A certificate for a name that clients are not told is reported, until the node file has that name.
	named := company.Server(x509.ECDSA, func(c *x509.Certificate) { c.IPAddresses = nil })
	s.write("c/n1/chain.pem", named.Cert+company.Intermediate.Cert)
	s.write("c/n1/key.pem", named.Key)
	s.untilStatusSays("httpsAdvertise")
	s.check(n1.stop())
	s.write("c/n1/node.yaml", s.text("c/n1/node.yaml")+"httpsAdvertise: MQ.test:443\n")
	s.serve("c/n1", "")
	s.write("shop/https.json", `{"caFile": "company.pem"}`)
	s.write("shop/company.pem", company.Root.Cert)
	s.until("unchanged", 1, "client https shop")
	if f := s.httpsFolder("shop"); !slices.Equal(f.URLs, []string{"https://mq.test:443"}) || f.roots != shop.roots {
		t.Errorf("the client's folder has %+v", f)
	}
	s.until("httpsAdvertise", 0, "status")
}
