//go:build system

package pagetest

import (
	"os"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
)

// TestScreenshot adds queues to a running development cluster, puts them under a light load for the two minutes that
// the chart shows, and saves a picture of the overview. The package comment has the commands.
func TestScreenshot(t *testing.T) {
	file, contextPath := os.Getenv("WEIDA_SCREENSHOT"), os.Getenv("WEIDA_CONTEXT")
	if file == "" || contextPath == "" {
		t.Skip("set WEIDA_SCREENSHOT to the file to write, and WEIDA_CONTEXT to the context file of weida dev")
	}
	where, err := client.ReadContext(contextPath)
	check(t, err)
	c, err := client.Connect(t.Context(), contextPath)
	check(t, err)
	t.Cleanup(c.Close)
	load := newTraffic(t, c)
	const ms = time.Millisecond
	for _, q := range []struct {
		name      string
		spec      control.QueueSpec
		pause     time.Duration // between publishes
		consumers int
		work      time.Duration // for one message
	}{
		{"audit-log", control.QueueSpec{Replicas: 1}, 25 * ms, 1, 0},
		{"emails", control.QueueSpec{Replicas: 3}, 70 * ms, 2, 40 * ms},
		{"orders", control.QueueSpec{Replicas: 3}, 10 * ms, 4, 20 * ms},
		{"page-views", control.QueueSpec{Replicas: 1, Durability: control.Written}, 4 * ms, 1, 0},
		{"thumbnails", control.QueueSpec{Replicas: 3}, 50 * ms, 3, 220 * ms},
	} {
		_, err := adminclient.New(where.Admin).ApplyQueue(t.Context(), q.name, q.spec)
		check(t, err)
		load.publish(q.name, q.spec.Durability, q.pause)
		for range q.consumers {
			load.consume(q.name, q.work)
		}
	}
	p := openTab(t, where.Admin)
	p.do(chromedp.EmulateViewport(1200, 858))
	time.Sleep(125 * time.Second)
	p.shows("#health", "Healthy")
	p.savePicture(file, chromedp.CaptureScreenshot())
}
