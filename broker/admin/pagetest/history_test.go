//go:build system

package pagetest

import (
	"fmt"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

func TestBrowserHistory(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := &console{cluster: newCluster(t, 1, true)}
	spec := control.QueueSpec{Stream: true, History: control.HistoryLimits{Age: control.Duration(48 * time.Hour)}}
	c.MakeQueue(orders, spec)
	var messages []client.Message
	for i := range 8 {
		messages = append(messages, client.Message{Bytes: fmt.Append(nil, "event ", i, markup)})
	}
	c.publish(orders, "till", messages...)
	reader := wire.ChangeReader{Queue: orders, Name: "<img>", Cursor: wire.Cursor{Offset: 1}}
	c.Check(c.Client().ChangeReader(c.Ctx, reader))

	c.tab = openTab(t, c.url) // a peek would fail, and so would the test
	c.shows(row(orders), "healthy", "stream")
	c.visitQueue(orders)
	c.shows("#history-facts", "Messages 8", "Offsets 0 to 7", "Highest lag 7")
	c.shows("#readers", "<img> stored 1 7 0")
	c.shows("#history", "event 0"+markup, "Offset 4")
	for _, absent := range []string{"#peek", "#dead-card", "#consumers", action("purge"), action("redrive"), "img"} {
		c.assert("!" + visible(absent))
	}
	c.inspect("stream")
	c.checkClosingAReader(reader.Name)
	c.allowFailingRequests()
	c.checkHistoryStarts()

	c.open(action("edit"), "Edit queue")
	c.set("spec.compression", "s2")
	c.submit("Saved")
	spec.Compression = control.CompressionS2
	c.checkSpec(orders, spec)
	c.shows("#policy", "s2", "History age 2d")
	c.open(action("edit"), "Edit queue")
	c.set("spec.history.age", "1d")
	c.submit("Not done yet.", "Its history beyond the new limits is deleted")
	c.checkSpec(orders, spec)
	c.submit("beyond the new limits is deleted")
	spec.History.Age /= 2
	c.checkSpec(orders, spec)
	c.open(action("delete"), "This deletes a history of 5 messages")
}

func (c *console) checkClosingAReader(name string) {
	holder, err := c.Client().Read(c.Ctx, orders, client.ReadOptions{Name: name, Follow: true})
	c.Check(err)
	defer holder.Close()
	c.shows("#readers", "connected", "from 127.0.0.1")
	c.open(action("close-reader"), "Close the reader "+name)
	c.submit("Closed the reader " + name)
	c.shows("#readers", name+" stored 1 7 0")
}

func (c *console) checkHistoryStarts() {
	from := func(start string, texts ...string) {
		c.T.Helper()
		c.fill("#history input", start)
		c.press("#history input")
		c.shows("#history", texts...)
	}
	from("6", "event 6", "event 7")
	if body := c.download("#history " + action("download")); string(body) != "event 6"+markup {
		c.T.Errorf("the download has %q", body)
	}
	from("2999-01-31 08:00", "in the future")
	from("2h", "event 0")
	from("2020-02-31", "is not a place")

	c.open(action("cut"), "Cut the history")
	c.set("below", "3")
	c.submit("Cut 3 messages")
	c.shows("#readers", "stored 1 7 2")
	c.shows("#queue-health", "overtaking readers")
	from("1", "The offsets 1 to 2 were cut.")
	c.press("#history .line .line button:last-child")
	c.shows("#history", "event 3")
	from("2020-01-31", "since that time are cut", "event 3")
}
