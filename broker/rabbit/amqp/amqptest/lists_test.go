//go:build full

package amqptest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/certs"
)

// The lists cover all nodes, and show each role what it may see.
func TestListsOfConnectionsAndConsumers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		https, browser := issueHTTPS(t)
		r := start(t, 3, func(c *broker.Config) { c.HTTPS = https })
		r.MakeQueue("jobs", control.QueueSpec{Replicas: 3})
		r.addClient(0, "viewer", control.ClientSpec{Role: control.ViewerRole})
		r.addClient(0, "owner", control.ClientSpec{Admin: []string{"jo*"}})
		for node, name := range []string{"first", "second"} {
			ch := r.channel(r.connectTo(r.addClient(node+1, name, control.ClientSpec{Consume: []string{"jobs"}})))
			for _, tag := range []string{"b", "a"} {
				_, err := ch.Consume("jobs", tag, false, false, false, false, nil)
				r.Check(err)
			}
		}
		// list reads pages of one item, through the first node.
		list := func(caller, what string) (found []string, whole bool) {
			whole = true
			for after := ""; ; {
				request, err := http.NewRequest(http.MethodGet,
					fmt.Sprint("https://", r.Nodes[0].HTTPSAddr(), "/v1/amqp/", what, "limit=1", after), nil)
				r.Check(err)
				request.Header.Set("Authorization", "Bearer "+tokenOf(caller))
				response, err := browser.Do(request)
				r.Check(err)
				var page status.AMQPConsumerList // a connection has the same keys for its node and client
				r.Check(json.NewDecoder(response.Body).Decode(&page))
				response.Body.Close()
				whole = whole && len(page.Nodes) == 3 &&
					!slices.ContainsFunc(page.Nodes, func(n status.AMQPNode) bool { return n.Why != "" })
				for _, item := range page.Items {
					found = append(found, item.Node+"/"+item.Client+"/"+item.Tag)
				}
				if after = "&after=" + page.Next; page.Next == "" {
					return found, whole
				}
			}
		}
		var open []status.AMQPConnection
		r.Until("both connections are listed", func() bool {
			page, err := r.Admin(0).AMQPConnections(r.Ctx, "", "")
			r.Check(err)
			open = page.Items
			return len(open) == 2
		})
		ofFirst, ofSecond := "?connection="+open[0].Ref(), "?connection="+open[1].Ref()
		const all = "[n2/first/a n2/first/b n3/second/a n3/second/b]"
		for _, c := range []struct{ caller, what, want string }{
			{"viewer", "connections?", "[n2/first/ n3/second/]"},
			{"viewer", "connections?client=second&", "[n3/second/]"},
			{"viewer", "consumers?", all},
			{"viewer", "consumers?queue=other&", "[]"},
			{"viewer", "connections" + ofSecond + "&", "[n3/second/]"},
			{"viewer", "consumers" + ofFirst + "&", "[n2/first/a n2/first/b]"},
			{"viewer", "consumers" + ofFirst + "0&", "[]"},
			{"first", "connections" + ofSecond + "&", "[]"},
			{"first", "connections?", "[n2/first/]"},
			{"first", "connections?client=second&", "[]"},
			{"first", "consumers?queue=jobs&", "[n2/first/a n2/first/b]"},
			{"owner", "connections?", "[]"},
			{"owner", "consumers?", all},
		} {
			var found []string
			r.Until("all nodes answer", func() (whole bool) {
				found, whole = list(c.caller, c.what)
				return whole
			})
			if fmt.Sprint(found) != c.want {
				t.Errorf("%s gets %v for %s, want %s", c.caller, found, c.what, c.want)
			}
		}
		if n := r.Nodes[1].Counters().AMQP; n.Connections != 1 || n.Channels != 1 || n.Consumers != 2 {
			t.Errorf("the counters are %+v", n)
		}

		r.Stop(2)
		rest, err := r.Admin(1).AMQPConnections(r.Ctx, "", "")
		r.Check(err)
		if len(rest.Items) != 1 || rest.Items[0].Token != "t1" || rest.Items[0].Consumers != 2 || rest.Nodes[2].Why == "" {
			t.Errorf("without n3, the list is %+v", rest)
		}
	})
}

// issueHTTPS returns the settings of an https port, and a client that trusts it.
func issueHTTPS(t *testing.T) (broker.HTTPSListener, *http.Client) {
	authority, err := certs.NewAuthority(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := authority.Issue("any", []string{virtual.Host(t)}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	https := broker.HTTPSListener{Listen: "127.0.0.1:0", Issuer: filepath.Join(t.TempDir(), "issuer.pem")}
	if err := os.WriteFile(https.Issuer, issuer, 0o600); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority.Certificate())
	return https, virtual.HTTP(&tls.Config{RootCAs: roots})
}
