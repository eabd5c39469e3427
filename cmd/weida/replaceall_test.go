package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// Each node is replaced by one with the same address and a new key. No context file is edited. A worker and an idle
// producer keep running without a stored list of members, and the CLI goes on with its stored list.
func TestClientsOutliveAllNodes(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	nodes := s.serveThree()
	s.run(0, "", "create queue orders --replicas 3 --wait")
	s.run(0, "", "create queue probe --replicas 3 --wait")
	s.until(fmt.Sprint(`"current":`, control.MaxClusterVersion), 1, "status -o json")
	s.run(0, "", "client add app --publish orders --consume orders")

	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	connect := func() *client.Client {
		path := s.path("app/context.yaml")
		file, err := client.ReadContext(path)
		s.check(err)
		o, err := file.Options(path)
		s.check(err)
		o.Members = new(client.Members)
		c, err := client.Dial(ctx, o)
		s.check(err)
		t.Cleanup(c.Close)
		return c
	}
	idle, worker := connect(), connect()
	bodies, ended := make(chan string, 64), make(chan error, 1)
	go func() {
		ended <- worker.Work(ctx, "orders", func(_ context.Context, job client.Job) error {
			bodies <- string(job.Body)
			return nil
		})
	}()
	await := func(body string) {
		t.Helper()
		for got := ""; got != body; {
			select {
			case got = <-bodies:
			case err := <-ended:
				t.Fatalf("the worker ended before %q with %v", body, err)
			}
		}
	}
	s.run(0, "", "pub orders start --context app/context.yaml")
	await("start")

	web := s.awaitFolder("app", 3)
	for i, n := range nodes {
		name := fmt.Sprint("n", i+1)
		s.check(n.kill())
		s.until("replaced", 1, "node replace "+name+" --out new")
		s.serve("new/"+name, "")
		s.run(0, "", "status --wait healthy")
		s.until("replicated 3", 1, "pub probe x --want replicated:3:flushed")
		s.until("orders/", 1, "pub orders "+name+" --context app/context.yaml")
		await(name)
	}

	// The first ca.pem and the first URLs are still right.
	if urls := s.awaitURLs(web, web.URLs[0], 3); !slices.Equal(urls, web.URLs) || web.roots != s.text("c/admin/ca.pem") {
		t.Errorf("the nodes are at %v, and the client has %+v", urls, web)
	}
	for _, url := range web.URLs {
		web.expect(t, url+"/version", http.StatusOK, "commit")
	}
	s.checkAuthorityKeyStays()

	// The first call may use a connection whose end the client has not noticed yet.
	r, err := idle.Publish(ctx, "orders", []byte("last"))
	for start := time.Now(); err != nil && time.Since(start) < time.Minute; time.Sleep(100 * time.Millisecond) {
		r, err = idle.Publish(ctx, "orders", []byte("last"))
	}
	if err != nil || r.Evidence.Replicas < 2 {
		t.Fatalf("the idle producer got %+v, %v", r, err)
	}
	await("last")

	s.check(os.Remove(s.path("app/context.yaml.members")))
	s.run(exit.Unreachable, "not in the trust list", "pub orders x --context app/context.yaml")

	s.run(0, "", "client revoke app")
	err = <-ended
	if exit.Status(err) != exit.Unreachable && !adminclient.HasCode(err, wire.NotAllowed) {
		t.Errorf("the revoked worker ended with %v", err)
	}
}
