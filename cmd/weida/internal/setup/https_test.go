package setup

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/cmd/weida/internal/nodefile"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestInitChoosesFreeHTTPSPorts(t *testing.T) {
	for _, c := range []struct {
		nodes string
		first int
		want  string
	}{
		{"n1=a:7443 n2=b:7443 n3=c:7443", 0, "8443 8443 8443"},
		{"n1=a:7443 n2=a:7445 n3=a:7447", 0, "8443 8445 8447"},
		{"n1=a:7443 n2=a:8443 n3=A.:7446", 0, "8446 9443 8447"},
		{"n1=localhost:7443 n2=127.0.0.1:7453 n3=127.0.0.2:7443", 443, "443 444 443"},
		{"n1=a:65000", 0, "64000"},
		{"n1=a:7443", 7443, "7446"},
	} {
		w, err := Init(&Layout{Out: t.TempDir(), HTTPS: HTTPSLayout{Port: c.first}}, strings.Fields(c.nodes))
		must(t, err)
		var ports []string
		for _, n := range w.Nodes {
			var f nodefile.File
			must(t, nodefile.Read(n.Config, &f))
			_, port, err := net.SplitHostPort(f.HTTPS)
			must(t, err)
			ports = append(ports, port)
		}
		if got := strings.Join(ports, " "); got != c.want {
			t.Errorf("%s: the ports are %s, want %s", c.nodes, got, c.want)
		}
	}
}

func TestInitRefusesBadHTTPSChoices(t *testing.T) {
	for want, o := range map[string]HTTPSLayout{
		"not a port":     {Port: 70000},
		"without a port": {Names: []string{"mq.test:443"}},
		`"*.test"`:       {Names: []string{"*.test"}},
		"cannot be used": {Off: true, Port: 443},
		"no port from":   {Port: 65535},
	} {
		out := filepath.Join(t.TempDir(), "c")
		_, err := Init(&Layout{Out: out, HTTPS: o}, []string{"n1=a:65534"})
		if err == nil || !strings.Contains(err.Error(), want) || checkAbsent(out) != nil {
			t.Errorf("%+v: %v, want %q and no folder", o, err, want)
		}
	}
}

func TestFolderTokenPlan(t *testing.T) {
	token := func(name string) control.Token { return control.Token{Name: name, Hash: control.HashToken(name)} }
	var full []string
	for i := range control.TokensMax {
		full = append(full, strconv.Itoa(i))
	}
	all := strings.Join(full, " ")
	// The secret of each token is its name. "new" stands for a token that is written to the file.
	for name, c := range map[string]struct {
		tokens, file, want       string
		rotate, noPort, obstacle bool
	}{
		"first":                        {want: "new"},
		"no port":                      {noPort: true},
		"rerun":                        {tokens: "folder", file: "folder\r\n", want: "folder"},
		"the file was not written":     {tokens: "web folder", want: "web new"},
		"the operator's token":         {tokens: "web", file: "web", want: "web"},
		"a stranger's file":            {file: "other", obstacle: true},
		"too many":                     {tokens: all, want: all, obstacle: true},
		"rotation":                     {tokens: "folder web", file: "folder", rotate: true, want: "web new"},
		"rotation while ports are off": {tokens: "folder", rotate: true, noPort: true, want: "new"},
		"rotation beside another":      {tokens: "folder web", file: "web", rotate: true, want: "web"},
		"rotation beside a stranger's": {tokens: "folder", file: "other", rotate: true, obstacle: true},
	} {
		h := httpsFiles{dir: t.TempDir()}
		if !c.noPort {
			h.nodes = []status.HTTPSNode{{Known: true, URL: "https://a:8443"}}
		}
		if c.file != "" {
			must(t, os.WriteFile(h.path(tokenFileName), []byte(c.file), 0o600))
		}
		var tokens []control.Token
		for name := range strings.FieldsSeq(c.tokens) {
			tokens = append(tokens, token(name))
		}
		var got []string
		for _, x := range h.planToken(tokens, c.rotate) {
			if x == (control.Token{Name: folderToken, Hash: control.HashToken(h.token)}) {
				x.Name = "new"
			}
			got = append(got, x.Name)
		}
		if strings.Join(got, " ") != c.want || (h.obstacle != "") != c.obstacle ||
			(h.token != "") != slices.Contains(got, "new") {
			t.Errorf("%s: the tokens are %v, with %+v", name, got, h)
		}
	}
}

// A client whose nodes have different kinds of certificate keeps the root that the operator has added.
func TestFolderKeepsOtherRoots(t *testing.T) {
	h := httpsFiles{dir: t.TempDir(), nodes: []status.HTTPSNode{
		{Name: "n1", Known: true, URL: "https://a:8443", Authority: "cluster\n"},
		{Name: "n2", Known: true, URL: "https://b:8443"},
		{Name: "n3"},
	}}
	must(t, os.WriteFile(h.path(authorityFileName), []byte("company"), 0o600))
	for range 2 {
		_, warnings, err := h.write()
		must(t, err)
		if got := h.text(authorityFileName); got != "company\ncluster" || len(warnings) != 2 {
			t.Errorf("ca.pem is %q, with the warnings %q", got, warnings)
		}
	}
}
