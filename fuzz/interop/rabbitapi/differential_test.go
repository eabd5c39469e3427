//go:build system

package rabbitapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/testbed/tier"
)

// varying matches the requests and fields whose values name a machine or a product, or depend on the time. Only their
// types are compared.
var varying = regexp.MustCompile(`\.(node|leader|members|rate|port|peer_port|connected_at|reason|listeners|` +
	`cluster_name|(product|rabbitmq|management)_version|product_name|description|disk_free|disk_free_limit)$|` +
	`\.(uptime|os_pid|processors|run_queue|(proc|fd)_(used|total)|mem_(used|limit)|desc|doc_url)$|` +
	`^(nodes|connections|vhosts/%2F/connections|cluster-name) .*\.name$|channel_details\.(name|connection_name)$`)

// different has the fields that differ on purpose, with the reason.
var different = map[*regexp.Regexp]string{
	regexp.MustCompile(`/absent \.detail$`):                     "weida also says what is missing",
	regexp.MustCompile(`\.consumer_timeout$`):                   "weida has none unless the queue sets it",
	regexp.MustCompile(`\.sockets_(used|total)$`):               "weida counts all sockets, so that it is never 0",
	regexp.MustCompile(`\[.*map\[region.*\.properties_key$`):    "the digest of the arguments is another",
	regexp.MustCompile(`^feature-flags .*\.stability$`):         "it depends on the release",
	regexp.MustCompile(`^overview .*\.message_stats\.publish$`): "weida counts what the queues have taken",
	regexp.MustCompile(`object_totals\.exchanges$`):             "RabbitMQ has two more, for its log and its traces",
}

// optional matches the fields that RabbitMQ leaves out until they are not 0.
var optional = regexp.MustCompile(`\.message_stats(\.(ack|deliver_get|publish)(_details)?)?$`)

// identity tells an item of a list from the others.
func identity(path string, item any) string {
	fields, _ := item.(map[string]any)
	switch {
	case fields["source"] != nil:
		return fmt.Sprint(fields["source"], ">", fields["destination"], ">", fields["routing_key"], fields["arguments"])
	case varying.MatchString(path + ".name"):
		return ""
	}
	return fmt.Sprint(fields["name"])
}

// compare returns where weida's value differs from RabbitMQ's. weida may leave fields out, but no items or arguments.
func compare(path string, ours, theirs any) (differences []error) {
	for pattern := range different {
		if pattern.MatchString(path) {
			return nil
		}
	}
	differ := []error{fmt.Errorf("%s: weida has %v, and RabbitMQ %v", path, ours, theirs)}
	switch {
	case theirs == nil && optional.MatchString(path):
		return nil
	case reflect.TypeOf(ours) != reflect.TypeOf(theirs):
		return differ
	case varying.MatchString(path):
		return nil
	}
	switch ours := ours.(type) {
	case map[string]any:
		theirs := theirs.(map[string]any)
		if strings.HasSuffix(path, ".arguments") && len(ours) != len(theirs) {
			return differ
		}
		for name, value := range ours {
			differences = append(differences, compare(path+"."+name, value, theirs[name])...)
		}
	case []any:
		theirs := slices.DeleteFunc(theirs.([]any), func(item any) bool { // the exchanges for RabbitMQ's log and traces
			return strings.HasPrefix(identity(path, item), "amq.rabbitmq.")
		})
		if len(ours) != len(theirs) && !strings.HasPrefix(path, "feature-flags") && !strings.HasPrefix(path, "nodes") {
			return differ
		}
		for i, item := range ours {
			id := identity(path, item)
			if !strings.Contains(path, "sort=") {
				i = slices.IndexFunc(theirs, func(other any) bool { return identity(path, other) == id })
			}
			if i < 0 {
				return differ
			}
			differences = append(differences, compare(path+"["+id+"]", item, theirs[i])...)
		}
	default:
		if ours != theirs {
			return differ
		}
	}
	return differences
}

// TestSameAnswersAsRabbitMQ compares every field that weida gives, for the same queues, messages and clients.
func TestSameAnswersAsRabbitMQ(t *testing.T) {
	tier.Long(t)
	weida, rabbit := startWeida(t), startRabbitMQ(t)
	weida.populate(t)
	rabbit.populate(t)
	same := func(requests ...string) {
		t.Helper()
		eventually(t, func() error { // RabbitMQ's figures are some seconds old
			var differences []error
			for _, request := range requests {
				ourStatus, ours := weida.ask(t, http.MethodGet, request)
				theirStatus, theirs := rabbit.ask(t, http.MethodGet, request)
				if ourStatus != theirStatus {
					differences = append(differences, fmt.Errorf("%s: weida has %d %v, and RabbitMQ %d %v", request,
						ourStatus, ours, theirStatus, theirs))
				} else if ourStatus != http.StatusBadRequest {
					differences = append(differences, compare(request+" ", ours, theirs)...)
				}
			}
			return errors.Join(differences...)
		})
	}
	same(
		"overview", "cluster-name", "feature-flags", "whoami", "nodes", "vhosts", "vhosts/%2F",
		"queues", "queues/", "queues/detailed", "queues/%2F", "queues/%2F/orders", "queues/%2F/audit", "queues/%2F/log",
		"queues/%2F/replies", "queues/%2F/a%20b+c", "queues/%2F/absent", "queues/%2F/audit/bindings",
		"queues?sort=name&sort_reverse=true&columns=name,messages,messages_details.rate",
		"queues/%2F?page=1&use_regex=true&pagination=false&name="+url.QueryEscape("^(ORD|aud)")+"&page_size=100",
		"queues/%2F?page=1&use_regex=true&name=none", "queues/%2F/?page=2&page_size=2&sort=name", "queues?page=1&name=DIT",
		"queues?page=9", "queues?page=1&page_size=501",
		"exchanges/%2F/events", "exchanges/%2F/amq.default", "exchanges/%2F/amq.topic", "exchanges/%2F/absent",
		"exchanges", "exchanges/%2F", "exchanges/%2F/events/bindings/source", "exchanges/%2F/regions/bindings/destination",
		"bindings", "bindings/%2F", "connections", "vhosts/%2F/connections", "connections/absent", "consumers",
		"consumers/%2F", "aliveness-test/%2F", "healthchecks/node", "health/checks/alarms", "health/checks/local-alarms",
		"health/checks/virtual-hosts", "health/checks/is-in-service", "health/checks/ready-to-serve-clients",
		"health/checks/protocol-listener/amqp", "health/checks/protocol-listener/mqtt", "health/checks/port-listener/1",
		"health/checks/certificate-expiration/1/days", "shovels", "federation-links",
	)
	for _, s := range []server{weida, rabbit} {
		if status, body := s.ask(t, http.MethodDelete, "queues/%2F/audit/contents"); status != http.StatusNoContent {
			t.Fatalf("a purge at %s: %d %v", s.api, status, body)
		}
	}
	same("queues")
	for _, s := range []server{weida, rabbit} {
		path := "connections/" + url.PathEscape(s.connectionName(t))
		if status, body := s.ask(t, http.MethodDelete, path); status != http.StatusNoContent {
			t.Fatalf("a close at %s: %d %v", s.api, status, body)
		}
	}
	same("queues", "connections", "consumers")
	weida.refuseAndReject(t)
	rabbit.refuseAndReject(t)
	same("queues/%2F/short")
}

// refuseAndReject publishes five messages to a queue that takes three, and rejects those into the queue audit. The
// connection stays open, because RabbitMQ takes its figures from the channel.
func (s server) refuseAndReject(t *testing.T) {
	conn, err := amqp091.Dial(s.amqpURL())
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(t, err)
	must(t, ch.Confirm(false))
	_, err = ch.QueueDeclare("short", true, false, false, false,
		amqp091.Table{"x-max-length": 3, "x-overflow": "reject-publish", "x-dead-letter-exchange": "amq.fanout"})
	must(t, err)
	for range 5 {
		confirm, err := ch.PublishWithDeferredConfirm("", "short", false, false, amqp091.Publishing{})
		must(t, err)
		confirm.Wait()
	}
	for range 3 {
		d, _, err := ch.Get("short", false)
		must(t, err)
		must(t, d.Reject(false))
	}
	eventually(t, func() error {
		_, got := s.ask(t, http.MethodGet, "queues/%2F/short?columns=message_stats.publish,message_stats.deliver_get")
		if fmt.Sprint(got) != "map[message_stats:map[deliver_get:3 publish:5]]" {
			return fmt.Errorf("%s has %v", s.api, got)
		}
		return nil
	})
}
