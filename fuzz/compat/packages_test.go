//go:build full

package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed/driver"
	"weida/fuzz/testbed/tier"
)

// Today's Python and JavaScript packages work on the api port of a released cluster.
func TestPackagesOnRelease(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := latestRelease()
	usePackages(startCluster(t, r.binary(t), r), driver.Dir(t))
}

// The released packages work with today's nodes.
func TestReleasedPackages(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forRunningReleases(t, routingVersion, func(t *testing.T, r *release) {
		dir := filepath.Join(t.TempDir(), "clients")
		must(t, os.CopyFS(dir, os.DirFS(filepath.Join(r.source(t), "clients"))))
		must(t, os.Symlink(filepath.Join(driver.Dir(t), "js", "node_modules"), filepath.Join(dir, "js", "node_modules")))
		c := startCluster(t, currentBinary(t), r)
		c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
		usePackages(c, dir)
	})
}

// usePackages uses each form of the packages in dir.
func usePackages(c *cluster, dir string) {
	t, bin := c.t, latestRelease().binary(c.t)
	add := []string{"client", "add", "shop", "--publish", "*", "--consume", "*", "--publish-exchange", "*"}
	c.run(bin, "create", "exchange", "events", "--wait")
	c.run(bin, add...)
	login := driver.Options{
		Token: strings.TrimSpace(c.run(bin, "client", "token", "add", "shop")), CAFile: filepath.Join(c.dir, "ca.pem"),
	}
	c.write("ca.pem", c.run(bin, "client", "ca"))
	var urls []string
	for _, n := range c.nodes {
		urls = append(urls, "https://"+n.api)
	}
	for _, form := range driver.Forms {
		queue := string(form)
		c.run(bin, "create", "queue", queue, "--replicas", "3", "--max-attempts", "5", "--wait")
		c.awaitPreferredLeaders(queue)
		client, result := driver.StartIn(t, dir, form).OpenURLs(urls, login)
		must(t, result.Err())
		checkStoppedWorker(t, client, queue)
		c.run(bin, "bind", "events", queue, "--key", queue)
		checkRoutedJob(t, client, queue)
	}
}

// checkRoutedJob publishes a message twice to the exchange events, and fails its first attempt.
func checkRoutedJob(t *testing.T, c *driver.Client, queue string) {
	m := driver.Message{Text: "x", Key: "k", Priority: 3, RoutingKey: queue, Headers: map[string]string{"trace": "4bf9"}}
	for _, repeat := range []bool{false, true} {
		r := c.PublishToExchange("events", m, driver.Options{})
		if r.Err() != nil || len(r.Copies) != 1 || r.Repeat != repeat {
			t.Fatalf("%s: a publish to an exchange has %+v", queue, r)
		}
	}
	m.Text = "another body"
	if r := c.PublishToExchange("events", m, driver.Options{}); r.Error != "Refused" || r.Code != "E1021" {
		t.Errorf("%s: a key with another body has %+v", queue, r)
	}
	jobs := make(chan driver.Job, 1)
	w := c.Work(queue, driver.Options{}, func(j driver.Job) driver.Verdict {
		if j.Attempt == 1 {
			return driver.Fail
		}
		jobs <- j
		return driver.Accept
	})
	select {
	case j := <-jobs:
		if string(j.Body) != "x" || j.Priority != 3 || j.RoutingKey != queue || string(j.Headers["trace"]) != "4bf9" {
			t.Errorf("%s: the job is %+v", queue, j)
		}
	case r := <-w.Result:
		t.Fatalf("%s: the worker has ended: %+v", queue, r)
	}
	w.Stop()
	must(t, (<-w.Result).Err())
}

func checkStoppedWorker(t *testing.T, c *driver.Client, queue string) {
	const size = 2 << 20
	list := []driver.Message{{Bytes: make([]byte, size)}, {Text: "not begun"}}
	r := c.PublishBatch(queue, list, driver.Options{})
	if r.Err() != nil || r.Results[1].Key == "" {
		t.Fatalf("%s: %+v", queue, r)
	}
	// Each worker is stopped during its first job. The first one withdraws the second message.
	for i, want := range []int{size, len(list[1].Text)} {
		jobs, stopped := make(chan driver.Job, len(list)), make(chan struct{})
		w := c.Work(queue, driver.Options{Batch: 2}, func(j driver.Job) driver.Verdict {
			jobs <- j
			<-stopped
			return driver.Accept
		})
		select {
		case j := <-jobs:
			if len(j.Body) != want || j.Attempt != 1 {
				t.Errorf("%s: job %d has %d bytes in attempt %d", queue, i, len(j.Body), j.Attempt)
			}
		case r := <-w.Result:
			t.Fatalf("%s: the worker has ended: %+v", queue, r)
		}
		w.Stop()
		close(stopped)
		must(t, (<-w.Result).Err())
	}
}
