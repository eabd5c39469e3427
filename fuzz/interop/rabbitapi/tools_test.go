//go:build system

package rabbitapi

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"weida/fuzz/testbed/tier"
)

// installed returns a path that .ci/install provides.
func installed(t *testing.T, variable string) string {
	path := os.Getenv(variable)
	if path == "" {
		t.Fatalf("%s is not set; .ci/install rabbitapi sets it", variable)
	}
	return path
}

// prints runs a program, and fails the test unless it succeeds and prints some lines. The program's environment has
// nothing of the caller's that could name another broker or a proxy.
func prints(t *testing.T, args []string, lines ...string) {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + t.TempDir(), "PYTHONDONTWRITEBYTECODE=1"}
	cmd.Stderr, cmd.SysProcAttr = &stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", args[0], err, out, &stderr)
	}
	printed := strings.Split(string(out), "\n")
	missing := slices.DeleteFunc(lines, func(line string) bool { return slices.Contains(printed, line) })
	if len(missing) > 0 {
		t.Errorf("the lines %q are missing:\n%s%s", missing, out, &stderr)
	}
}

// goProgram builds a program of the nested module.
func goProgram(t *testing.T, name string) string {
	bin := filepath.Join(t.TempDir(), name)
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", bin, "./"+name)
	build.Dir = "testdata/tools"
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return bin
}

func TestToolsShowTrueFigures(t *testing.T) {
	tier.Long(t)
	s := startWeida(t)
	conn := s.populate(t)
	python := installed(t, "WEIDA_RABBITAPI_PYTHON")

	t.Run("rabbit-hole", func(t *testing.T) {
		prints(t, []string{goProgram(t, "rabbithole"), s.loopback, user, s.password},
			"overview 11 5 1", "whoami "+user, "queue orders quorum 4 2 1", "queue audit classic 3 0 0",
			"queue log stream 2 0 0", "one queue 6 7 1", "page 2 5", "exchange events topic",
			"binding events audit order.*.#", "consumer worker orders 2", "connection "+user+" 1 shop-app", "vhost / 11",
			"node n3 true", "flag stream_queue enabled", "checks true true")
	})
	t.Run("Telegraf", func(t *testing.T) {
		const orders = `{auto_delete="false",durable="true",node="%s",queue="orders",vhost="/"}`
		_, queue := s.ask(t, "GET", "queues/%2F/orders")
		labels := fmt.Sprintf(orders, queue.(map[string]any)["node"])
		prints(t, []string{goProgram(t, "telegraf"), s.api, user, s.password, s.authority},
			"rabbitmq_overview_messages 11", "rabbitmq_overview_messages_unacked 2", "rabbitmq_overview_connections 1",
			"rabbitmq_overview_messages_published 12", `rabbitmq_node_running{node="n2"} 1`,
			"rabbitmq_queue_messages_ready"+labels+" 4", "rabbitmq_queue_messages_unack"+labels+" 2",
			"rabbitmq_queue_consumers"+labels+" 1", "rabbitmq_queue_messages_ack"+labels+" 1")
	})
	t.Run("Flower", func(t *testing.T) {
		api := strings.Replace(s.loopback, "//", "//"+user+":"+s.password+"@", 1) + "/api/"
		prints(t, []string{python, "testdata/flower_lengths.py", s.amqpURL(), api}, "orders 4 2 1")
	})
	t.Run("rabbitmqadmin", func(t *testing.T) {
		found, err := filepath.Glob(installed(t, "WEIDA_RABBITMQ") + "/lib/rabbitmq/plugins/*/priv/www/cli/rabbitmqadmin")
		if must(t, err); len(found) == 0 {
			t.Fatal("this RabbitMQ has no rabbitmqadmin")
		}
		api, err := url.Parse(s.api)
		must(t, err)
		command := func(args ...string) []string {
			return append([]string{
				python, found[0], "--ssl", "--ssl-ca-cert-file", s.authority, "-H", api.Hostname(), "-P", api.Port(),
				"-u", user, "-p", s.password, "-f", "tsv",
			}, args...)
		}
		prints(t, command("list", "queues"), "orders\t6", "audit\t3", "a b+c\t0")
		prints(t, command("list", "queues", "name", "messages_unacknowledged", "message_stats.publish"), "orders\t2\t7")
		prints(t, command("list", "exchanges"), "events\ttopic", "amq.direct\tdirect")
		prints(t, command("list", "bindings"), "events\taudit\torder.*.#")
		prints(t, command("list", "connections", "user", "channels"), user+"\t1")
		prints(t, command("list", "consumers", "consumer_tag", "queue.name"), "worker\torders")
		prints(t, command("list", "vhosts"), "/\t11")
		prints(t, command("list", "nodes", "name", "running"), "n2\tTrue")
		prints(t, command("show", "overview", "queue_totals.messages", "object_totals.queues"), "11\t5")
		prints(t, command("purge", "queue", "name=audit"), "queue purged")
		prints(t, command("close", "connection", "name="+s.connectionName(t)), "connection closed")
		eventually(t, func() error {
			if _, queue := s.ask(t, "GET", "queues/%2F/audit"); queue.(map[string]any)["messages"] != 0.0 {
				return fmt.Errorf("after the purge, the queue is %v", queue)
			}
			if !conn.IsClosed() {
				return errors.New("the connection is open")
			}
			return nil
		})
	})
}
