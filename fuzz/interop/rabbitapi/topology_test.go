//go:build system

package rabbitapi

import (
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

func TestTopologyRoutesAnswerAsRabbitMQDoes(t *testing.T) {
	tier.Long(t)
	weida, rabbit := startWeida(t), startRabbitMQ(t)
	weida.awaitWrites(t)
	rabbit.awaitWrites(t)
	const (
		queue    = ` {"durable":true,"arguments":{"x-queue-type":"classic","x-max-length":2,"x-overflow":"reject-publish"}}`
		flags    = "?columns=name,vhost,type,durable,auto_delete,arguments"
		binding  = "bindings/team/e/e/q/q"
		publish  = `POST exchanges/team/e/publish {"routing_key":"a b","payload_encoding":`
		get      = `POST queues/team/q/get {"count":5,"encoding":"auto","ackmode":`
		policy   = ` {"pattern":"^q","definition":{"message-ttl":600000}}`
		complete = `{"content_type":"a","delivery_mode":2,"priority":0,"timestamp":7,` +
			`"headers":{"n":1,"l":["x",1.5],"t":{"b":true}}}`
	)
	for _, line := range []string{
		"GET queues/team/q", "DELETE queues/team/q", "PUT queues/team/q" + queue, "PUT queues/team/q" + queue,
		"GET queues/team/q" + flags, `PUT queues/team/q {"durable":true}`, "PUT queues/team/x {", "PUT queues/team/x []",
		`PUT queues/team/x {"durable":true,"arguments":{"x-message-ttl":"1"}}`,
		`PUT queues/team/x {"arguments":{"x-queue-type":"classic"}}`, "GET queues/team/x" + flags,

		"GET exchanges/team/e", "DELETE exchanges/team/e", `PUT exchanges/team/e {"type":"topic"}`,
		`PUT exchanges/team/e {"type":"topic"}`, "GET exchanges/team/e" + flags, `PUT exchanges/team/e {"type":"direct"}`,
		`PUT exchanges/team/x {"type":"none"}`, "PUT exchanges/team/d {}", "GET exchanges/team/d" + flags,
		`PUT exchanges/team/i {"type":"fanout","durable":"true","internal":true,"arguments":{"a":1}}`,
		"GET exchanges/team/i" + flags + ",internal", `PUT exchanges/team/amq.topic {"type":"topic","durable":true}`,

		"GET " + binding, "GET " + binding + "/~", "DELETE " + binding + "/~", "POST " + binding + " {}",
		"POST " + binding + " {}", "GET " + binding + "/~", "POST " + binding + ` {"routing_key":"a b"}`,
		"GET " + binding + "/a%2Bb", "DELETE " + binding + "/~", "GET " + binding, "POST bindings/team/e/e/q/none {}",
		"POST bindings/team/e/none/q/q {}", "GET bindings/team/e/none/q/none", "GET bindings/team/e/amq.default/q/q",
		`POST bindings/team/e/d/e/e {"routing_key":"#"}`, "GET bindings/team/e/d/e/e", "DELETE bindings/team/e/d/e/e/%23",

		publish + `"string","payload":"ü","properties":` + complete + "}", get + `"ack_requeue_true"}`,
		publish + `"base64","payload":"/wA=","properties":{"type":"t"}}`, publish + `"string","payload":"","properties":{}}`,
		publish + `"other","payload":"","properties":{}}`, publish + `"string"}`, get + `"other"}`,
		`POST exchanges/team/d/publish {"routing_key":"","payload_encoding":"string","payload":"","properties":{}}`,
		`POST exchanges/team/none/publish {"routing_key":"","payload_encoding":"string","payload":"","properties":{}}`,
		"DELETE queues/team/q?if-empty=true", get + `"reject_requeue_true","truncate":1}`, get + `"ack_requeue_false"}`,
		get + `"ack_requeue_false"}`, `POST queues/team/none/get {"count":1,"encoding":"auto","ackmode":"ack_requeue_true"}`,

		"GET policies/team/p", "DELETE policies/team/p", "PUT policies/team/p" + policy, "PUT policies/team/p" + policy,
		"GET policies/team/p", "GET policies", `PUT policies/team/x {"pattern":"","definition":{}}`,
		`PUT policies/team/x {"pattern":"","definition":{"other":1}}`, `PUT policies/team/x {"definition":{"max-length":1}}`,
		`PUT policies/team/x {"pattern":"","definition":{"max-length":"1"}}`, "PUT operator-policies/team/p" + policy,
		"GET operator-policies/team", `PUT operator-policies/team/x {"pattern":"","definition":{"dead-letter-exchange":"e"}}`,
		"DELETE operator-policies/team/p", "DELETE policies/team/p", "GET policies/team",

		`POST definitions {"queues":[{"vhost":"team","name":"n","durable":true,"auto_delete":false,"arguments":{}}]}`,
		"POST definitions {", "DELETE queues/team/n", "DELETE exchanges/team/e?if-unused=true", "DELETE exchanges/team/e",
		"DELETE queues/team/q?if-empty=true&if-unused=true",
	} {
		status, ours := weida.exchange(t, line)
		want, theirs := rabbit.exchange(t, line)
		for _, body := range []any{ours, theirs} {
			fields, ok := body.(map[string]any)
			delete(fields, "detail")
			if ok && (status == http.StatusBadRequest || strings.HasPrefix(line, "POST")) {
				delete(fields, "reason") // weida names the cause in its own words
				delete(fields, "error")
			}
		}
		if status != want || !reflect.DeepEqual(ours, theirs) {
			t.Errorf("%s: weida answers %d %v, and RabbitMQ %d %v", line, status, ours, want, theirs)
		}
	}
}

func TestRabbitmqadminManagesATeam(t *testing.T) {
	tier.Long(t)
	s := startWeida(t)
	s.awaitWrites(t)
	api, err := url.Parse(s.loopback)
	must(t, err)
	login := []string{"--host", api.Hostname(), "--port", api.Port(), "-u", user, "-p", s.password, "-V", "team"}
	file := filepath.Join(t.TempDir(), "definitions.json")
	// run takes steps of the form "arguments => what the output has".
	run := func(t *testing.T, program []string, steps ...string) {
		for _, step := range steps {
			args, want, _ := strings.Cut(step, " => ")
			cmd := exec.CommandContext(t.Context(), program[0], slices.Concat(program[1:], login, strings.Fields(args))...)
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + t.TempDir()}
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
				t.Errorf("%s: %v\n%s", step, err, out)
			}
		}
		for _, path := range []string{"queues/team", "policies", "operator-policies", "bindings/team"} {
			if _, left := s.exchange(t, "GET "+path); !reflect.DeepEqual(left, []any{}) {
				t.Errorf("%s has %v", path, left)
			}
		}
	}
	t.Run("version 1", func(t *testing.T) {
		found, err := filepath.Glob(installed(t, "WEIDA_RABBITMQ") + "/lib/rabbitmq/plugins/*/priv/www/cli/rabbitmqadmin")
		must(t, err)
		if len(found) == 0 {
			t.Fatal("this RabbitMQ has no rabbitmqadmin")
		}
		run(t, []string{installed(t, "WEIDA_RABBITAPI_PYTHON"), found[0]},
			"declare exchange name=events type=topic", "declare queue name=jobs queue_type=quorum",
			"declare binding source=events destination=jobs routing_key=job.#",
			`declare policy name=p pattern=^jobs definition={"max-length":5}`,
			`declare policy name=p pattern=^jobs definition={"max-length":1}`,
			`declare operator_policy name=cap pattern=.* definition={"message-ttl":600000}`,
			"list queues name policy operator_policy => cap", "list policies => max-length",
			"publish exchange=events routing_key=job.1 payload=first => Message published",
			"publish exchange=events routing_key=job.2 payload=second => Message published",
			"publish exchange=events routing_key=other payload=lost => NOT routed", "get queue=jobs => second",
			"export "+file, "delete queue name=jobs", "import "+file, "list bindings => job.#",
			"delete binding source=events destination=jobs destination_type=queue properties_key=job.%23",
			"delete policy name=p", "delete operator_policy name=cap", "delete exchange name=events", "delete queue name=jobs")
	})
	t.Run("version 2", func(t *testing.T) {
		const ends = "--source events --destination-type queue --destination jobs --routing-key job.#"
		run(t, []string{installed(t, "WEIDA_RABBITMQADMIN"), "--non-interactive"},
			"declare exchange --name events --type topic", "declare queue --name jobs --type quorum",
			"declare stream --name log --expiration 7D", "declare binding "+ends,
			"declare binding "+ends+` --arguments {"a":1}`,
			`declare policy --name p --pattern ^jobs --apply-to queues --definition {"max-length":5}`,
			`policies patch --name p --definition {"message-ttl":600000}`, "list policies => message-ttl",
			`declare operator_policy --name cap --pattern ^jobs --apply-to queues --definition {"max-length":2}`,
			"list operator_policies => cap", "list queues => jobs", "list exchanges => events",
			"publish message -e events -k job.1 -m first => routed", "get messages -q jobs -a ack_requeue_true => first",
			"get messages -q jobs -a ack_requeue_false => first", "definitions export_from_vhost --file "+file,
			"definitions import_into_vhost --file "+file, "definitions export --file "+file, "delete queue --name jobs",
			"definitions import --file "+file, "list bindings => job.#", "delete binding "+ends,
			"delete binding "+ends+` --arguments {"a":1}`, "delete policy --name p", "delete operator_policy --name cap",
			"delete exchange --name events", "delete queue --name jobs", "delete stream --name log",
			"delete queue --name jobs --idempotently")
	})
}
