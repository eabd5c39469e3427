package main

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weida/fuzz/testbed"
	"weida/fuzz/testbed/testca"
	"weida/fuzz/testbed/tier"
	"weida/internal/host/certs"
)

// verifier returns a command that trusts only the file roots, and prints the response to a GET with a token.
type verifier func(s *site, roots, url, token string) []string

const (
	pythonGet = `import ssl, sys, urllib.request as r
c = ssl.create_default_context(cafile=sys.argv[1])
c.verify_flags |= ssl.VERIFY_X509_STRICT
opener = r.build_opener(r.ProxyHandler({}), r.HTTPSHandler(context=c))
print(opener.open(r.Request(sys.argv[2], headers={"Authorization": "Bearer " + sys.argv[3]})).read())`
	nodeGet = `const [roots, url, token] = process.argv.slice(1);
require("https").get(url, {ca: require("fs").readFileSync(roots), headers: {authorization: "Bearer " + token}},
  r => r.pipe(process.stdout));`
	javaGet = `import java.net.http.*;
class Get {
  public static void main(String[] a) throws Exception {
    var request = HttpRequest.newBuilder(java.net.URI.create(a[0])).header("Authorization", "Bearer " + a[1]).build();
    System.out.println(HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString()).body());
  }
}`
	// erlangGet takes the options of ssl, the URL and the token.
	erlangGet = `{ok, _} = application:ensure_all_started([ssl, inets]),
case httpc:request(get, {"%[2]s", [{"authorization", "Bearer %[3]s"}]}, [{ssl, %[1]s}], []) of
  {ok, {_, _, Body}} -> io:put_chars(Body);
  Failure -> io:format("~p~n", [Failure])
end, halt().`
)

func curl(options ...string) verifier {
	return func(_ *site, roots, url, token string) []string {
		args := []string{"curl", "-q", "-sS", "--noproxy", "*", "--cacert", roots, "--oauth2-bearer", token, url}
		return append(args, options...)
	}
}

var verifiers = map[string]verifier{
	"curl": curl("--tlsv1.3"), "curl with TLS 1.2": curl("--tls-max", "1.2"),
	"Python": func(_ *site, roots, url, token string) []string {
		return []string{"python3", "-c", pythonGet, roots, url, token}
	},
	"Node": func(_ *site, roots, url, token string) []string {
		return []string{"node", "-e", nodeGet, roots, url, token}
	},
}

// tool runs another program in the site, and returns its output.
func (s *site) tool(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), hangTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = s.dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// verify checks that each program accepts the server with the folder's roots, and refuses it with another root.
func (s *site) verify(programs map[string]verifier, f httpsFolder, url string) {
	s.t.Helper()
	right, wrong := s.write("right.pem", f.roots), s.write("wrong.pem", testca.New(s.t).Root.Cert)
	refusal := regexp.MustCompile(`(?i)certificate|certification path|ERR_CERT|unknown_ca`)
	for name, get := range programs {
		// Chromium sends no token, so the node's own refusal is its proof of a connection.
		if out, err := s.tool(get(s, right, url+"/version", f.token)...); !strings.Contains(out, `"commit"`) &&
			!(name == "Chromium" && strings.Contains(out, "Bearer TOKEN")) {
			s.t.Errorf("%s at %s: %v\n%s", name, url, err, out)
		}
		if out, _ := s.tool(get(s, wrong, url+"/version", f.token)...); !refusal.MatchString(out) {
			s.t.Errorf("%s at %s does not refuse another root:\n%s", name, url, out)
		}
	}
}

// serveOwn starts a node with a certificate from the cluster's authority, and returns the folder of the client shop.
func (s *site) serveOwn() httpsFolder {
	s.t.Helper()
	s.run(0, "", "init --out c n1="+s.address())
	s.serve("c/n1", "")
	s.awaitNewestVersion()
	s.run(0, "", "client add shop --publish * --consume *")
	return s.httpsFolder("shop")
}

// tlsBlock returns the first block of a language on the manual's page about TLS.
func (s *site) tlsBlock(language string) string {
	return regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(
		readPage(s.t, "docs/operations/tls.md"))[1]
}

// startNginx runs the manual's configuration on loopback, with a company's certificate, and returns its URL. It
// verifies the servers with roots and name.
func (s *site) startNginx(company *testca.Company, roots, name string, servers ...string) string {
	s.t.Helper()
	address, pair := s.address(), company.Server(x509.ECDSA)
	s.write("fullchain.pem", pair.Cert+company.Intermediate.Cert)
	s.write("privkey.pem", pair.Key)
	s.write("ca.pem", roots)
	text := s.tlsBlock("nginx")
	upstreams := "server " + strings.ReplaceAll(strings.Join(servers, "; server "), "https://", "") + ";"
	text = regexp.MustCompile(`(\s*server 10\.0\.0\.\d:8443;)+`).ReplaceAllString(text, upstreams)
	text = strings.NewReplacer("listen 443", "listen "+address, "/etc/nginx", s.dir, "weida.invalid", name).Replace(text)
	if strings.Contains(text, "10.0.0.") || !strings.Contains(text, address) {
		s.t.Fatalf("the configuration is not limited to loopback:\n%s", text)
	}
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		text += fmt.Sprintf("%s_temp_path %s;\n", kind, s.path("nginx-"+kind))
	}
	s.write("nginx.conf", "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}\n"+
		"http {\naccess_log off;\n"+text+"}\n")
	p := &testbed.Process{
		WorkDir: s.dir, Log: s.path("nginx.log"), Args: []string{"nginx", "-p", s.dir, "-e", "stderr", "-c", "nginx.conf"},
	}
	s.check(p.Launch())
	s.t.Cleanup(func() {
		if _ = p.Kill(); s.t.Failed() { // the test is over
			s.t.Log(p.Output(1 << 16))
		}
	})
	s.await("nginx listens", func() (string, bool) {
		c, err := net.Dial("tcp", address)
		if !p.Alive() {
			s.t.Fatal("nginx has ended")
		}
		return fmt.Sprint(err), err == nil && c.Close() == nil
	})
	return "https://" + address
}

func TestToolsVerifyACompanyChain(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s, company := newSite(t), testca.New(t)
	_, shop := s.serveCompanyChain(company, company.Server(x509.RSA))
	s.verify(verifiers, shop, shop.URLs[0])
	shop.expect(t, s.startNginx(company, shop.roots, "mq.test", shop.URLs[0])+"/version", http.StatusOK, "commit")
	other := newSite(t).startNginx(company, testca.New(t).Root.Cert, "mq.test", shop.URLs[0])
	shop.expect(t, other+"/version", http.StatusBadGateway, "nginx")
}

func TestToolsVerifyTheAuthority(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s, company := newSite(t), testca.New(t)
	shop := s.serveOwn()
	s.verify(verifiers, shop, shop.URLs[0])

	// The first server is down, so nginx has to try the next.
	proxy := s.startNginx(company, shop.roots, "weida.invalid", s.address(), shop.URLs[0])
	shop.roots = company.Root.Cert
	s.run(0, "", "create queue a/b --wait")
	messages := proxy + "/v1/queues/a%2Fb/messages"
	post := func(args ...string) string {
		out, err := s.tool(curl(args...)(s, s.write("company.pem", shop.roots), messages, shop.token)...)
		s.check(err)
		return out
	}
	body := strings.Repeat("0123456789abcdef", 1<<18) // nginx takes 1 MiB by default
	received := make(chan string, 1)
	go func() {
		_, out := shop.request(t, "POST", messages+"/receive?wait=5m", "")
		received <- out
	}()
	if out := post("--data-binary", "@"+s.write("body", body), "-H", "Weida-Header-Trace_id.x: 7"); !strings.Contains(out,
		`"outcome":"ok"`) {
		t.Fatal(out)
	}
	var got struct {
		Messages []struct {
			Headers    map[string]string
			BodyBase64 []byte
		}
	}
	s.check(json.Unmarshal([]byte(<-received), &got))
	if m := got.Messages; len(m) != 1 || string(m[0].BodyBase64) != body || m[0].Headers["trace_id.x"] != "7" {
		t.Errorf("the waiting receive got %.200v", got)
	}
	for site, want := range map[string]string{"same-origin": `"outcome":"ok"`, "same-site": "another site"} {
		out := post("-d", "x", "-H", "X-Weida: 1", "-H", "Origin: "+proxy, "-H", "Sec-Fetch-Site: "+site)
		if !strings.Contains(out, want) {
			t.Errorf("a browser's request from %s: %s", site, out)
		}
	}

	// An event arrives while its response is still open.
	watch := curl("-N")(s, "company.pem", proxy+"/v1/queues?watch=1&resourceVersion=0", shop.token)
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, watch[0], watch[1:]...)
	cmd.Dir = s.dir
	events, err := cmd.StdoutPipe()
	s.check(err)
	s.check(cmd.Start())
	lines := bufio.NewScanner(events)
	for lines.Scan() && !strings.Contains(lines.Text(), `"a/b"`) {
	}
	if !strings.HasPrefix(lines.Text(), "data:") || ctx.Err() != nil {
		t.Errorf("the watch ended with %q", lines.Text())
	}
	cancel()
	_ = cmd.Wait() // it was killed
}

// Two servers take a request and end without an answer. nginx sends a GET to both, and a POST to one.
func TestToolsNginxRepeatsNoPost(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for method, want := range map[string]int32{"GET": 2, "POST": 1} {
		s, company := newSite(t), testca.New(t)
		var requests atomic.Int32
		var urls []string
		var roots string
		for range 2 {
			server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				requests.Add(1)
				panic(http.ErrAbortHandler)
			}))
			t.Cleanup(server.Close)
			urls, roots = append(urls, server.URL), testca.Encode("CERTIFICATE", server.Certificate().Raw)
		}
		proxy := s.startNginx(company, roots, "example.com", urls...) // the name in httptest's certificate
		status, _ := httpsFolder{roots: company.Root.Cert}.request(t, method, proxy+"/v1/queues/a/messages/receive", "")
		if status != http.StatusBadGateway || requests.Load() != want {
			t.Errorf("%s: status %d after %d requests, want %d", method, status, requests.Load(), want)
		}
	}
}

// Java and Chromium have verifiers of their own. certutil must not be newer than the NSS library that Chromium uses.
func TestJavaAndChromiumVerifyTheAuthority(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	n1 := s.serve("c/n1", "")
	s.awaitNewestVersion()
	s.run(0, "", "client add shop --publish * --consume *")
	shop := s.httpsFolder("shop")
	programs := map[string]verifier{
		"Java": func(s *site, roots, url, token string) []string {
			store := s.t.TempDir() + "/trust.p12"
			paths := strings.NewReplacer("shop/ca.pem", roots, "shop/trust.p12", store, "Main", s.write("Get.java", javaGet))
			keytool, java, _ := strings.Cut(paths.Replace(s.tlsBlock("sh")), "\n")
			if out, err := s.tool(strings.Fields(keytool)...); err != nil {
				s.t.Fatalf("keytool: %v\n%s", err, out)
			}
			return append(strings.Fields(java), url, token)
		},
		"Chromium": func(s *site, roots, url, _ string) []string {
			home := s.t.TempDir()
			s.check(os.MkdirAll(home+"/.pki/nssdb", 0o700))
			for _, args := range []string{"-N --empty-password", "-A -t C,, -n root -i " + roots} {
				if out, err := s.tool(strings.Fields("certutil -d sql:" + home + "/.pki/nssdb " + args)...); err != nil {
					s.t.Fatalf("certutil: %v\n%s", err, out)
				}
			}
			return []string{
				"env", "HOME=" + home, "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--no-proxy-server",
				"--disable-background-networking", "--disable-component-update", "--user-data-dir=" + home + "/profile",
				"--host-resolver-rules=MAP localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--dump-dom", url,
			}
		},
	}
	s.verify(programs, shop, shop.URLs[0])

	// The issuer of a node without an IP address has other constraints.
	authority, err := certs.LoadAuthority(s.path("c/admin/ca.pem"), s.path("c/admin/ca.key"))
	s.check(err)
	issuer, err := authority.Issue("n1", []string{"localhost"}, time.Now())
	s.check(err)
	s.check(n1.stop())
	s.write("c/n1/issuer.pem", string(issuer))
	url := strings.Replace(shop.URLs[0], "127.0.0.1", "localhost", 1)
	s.write("c/n1/node.yaml", s.text("c/n1/node.yaml")+"httpsAdvertise: "+strings.TrimPrefix(url, "https://")+"\n")
	s.serve("c/n1", "")
	s.untilStatusSays("healthy")
	maps.Copy(programs, verifiers)
	s.verify(programs, shop, url)
}

// Erlang reaches a node that has an IP address: by its DNS name with the usual options, and by its address with
// those of the manual.
func TestErlangVerifiesTheAuthority(t *testing.T) {
	tier.Long(t)
	prefix := os.Getenv("WEIDA_RABBITMQ")
	if t.Parallel(); prefix == "" {
		t.Skip("set WEIDA_RABBITMQ to the prefix of a RabbitMQ, which has Erlang")
	}
	s := newSite(t)
	shop := s.serveOwn()
	for url, options := range map[string]string{
		strings.Replace(shop.URLs[0], "127.0.0.1", "localhost", 1): `[{verify, verify_peer}, {cacertfile, "shop/ca.pem"}]`,
		shop.URLs[0]: s.tlsBlock("erlang"),
	} {
		erlang := func(_ *site, roots, url, token string) []string {
			program := fmt.Sprintf(erlangGet, strings.Replace(options, "shop/ca.pem", roots, 1), url, token)
			return []string{prefix + "/bin/erl", "-noshell", "-eval", program}
		}
		s.verify(map[string]verifier{"Erlang": erlang}, shop, url)
	}
}
