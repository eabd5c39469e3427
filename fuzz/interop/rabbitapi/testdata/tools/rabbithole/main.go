// Command rabbithole prints what the library rabbit-hole reads. Its arguments are the URL, the user and the password.
package main

import (
	"fmt"
	"log"
	"net/url"
	"os"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	c := must(rabbithole.NewClient(os.Args[1], os.Args[2], os.Args[3]))
	o := must(c.Overview())
	fmt.Println("overview", o.QueueTotals.Messages, o.ObjectTotals.Queues, o.ObjectTotals.Consumers)
	fmt.Println("whoami", must(c.Whoami()).Name)
	for _, q := range must(c.ListQueues()) {
		fmt.Println("queue", q.Name, q.Type, q.MessagesReady, q.MessagesUnacknowledged, q.Consumers)
	}
	q := must(c.GetQueue("/", "orders"))
	fmt.Println("one queue", q.Messages, q.MessageStats.Publish, q.MessageStats.Ack)
	page := must(c.PagedListQueuesWithParameters(url.Values{"page": {"1"}, "page_size": {"2"}}))
	fmt.Println("page", page.ItemCount, page.TotalCount)
	for _, e := range must(c.ListExchanges()) {
		fmt.Println("exchange", e.Name, e.Type)
	}
	for _, b := range must(c.ListBindings()) {
		fmt.Println("binding", b.Source, b.Destination, b.RoutingKey)
	}
	for _, k := range must(c.ListConsumers()) {
		fmt.Println("consumer", k.ConsumerTag, k.Queue.Name, k.PrefetchCount)
	}
	for _, k := range must(c.ListConnections()) {
		fmt.Println("connection", k.User, k.Channels, k.ClientProperties["connection_name"])
	}
	for _, h := range must(c.ListVhosts()) {
		fmt.Println("vhost", h.Name, h.Messages)
	}
	for _, n := range must(c.ListNodes()) {
		fmt.Println("node", n.Name, n.IsRunning)
	}
	for _, f := range must(c.ListFeatureFlags()) {
		fmt.Println("flag", f.Name, f.State)
	}
	alarms, hosts := must(c.HealthCheckAlarms()), must(c.HealthCheckVirtualHosts())
	fmt.Println("checks", alarms.Ok(), hosts.Ok())
}
