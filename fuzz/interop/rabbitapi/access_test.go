//go:build system

package rabbitapi

import (
	"context"
	"crypto/rand"
	"crypto/sha512"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control/kinds"
	"weida/fuzz/testbed/tier"
)

// exchange sends a request such as `PUT users/a {"tags":""}`, and returns the status and the JSON of its response.
func (s server) exchange(t *testing.T, line string) (status int, body any) {
	return s.request(t.Context(), t, user, s.password, line)
}

// request is exchange for any user.
func (s server) request(ctx context.Context, t *testing.T, name, password, line string) (status int, body any) {
	method, rest, _ := strings.Cut(line, " ")
	path, sent, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(ctx, method, s.api+"/api/"+path, strings.NewReader(sent))
	must(t, err)
	req.SetBasicAuth(name, password)
	req.Header.Set("Content-Type", "application/json")
	response, err := s.http.Do(req)
	must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(t, err)
	if len(text) > 0 {
		must(t, json.Unmarshal(text, &body))
	}
	return response.StatusCode, body
}

func (s server) dial(t *testing.T, name, password, host string) *amqp091.Connection {
	conn, err := amqp091.Dial("amqp://" + url.UserPassword(name, password).String() + "@" + s.amqp + "/" + host)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func declare(t *testing.T, conn *amqp091.Connection, queue string) {
	ch, err := conn.Channel()
	must(t, err)
	_, err = ch.QueueDeclare(queue, true, false, false, false, nil)
	must(t, err)
}

func TestAccessRoutesAnswerAsRabbitMQDoes(t *testing.T) {
	tier.Long(t)
	weida, rabbit := startWeida(t), startRabbitMQ(t)
	const (
		all    = ` {"configure":".*","write":".*","read":".*"}`
		ofHost = "?columns=name,description,tags,default_queue_type,tracing"
		ofUser = "?columns=name,tags,limits"
	)
	for _, line := range []string{
		"GET vhosts/v", "DELETE vhosts/v", "GET vhost-limits/v", `PUT vhost-limits/v/max-queues {"value":1}`,
		"PUT vhosts/v", "GET vhosts/v" + ofHost, "GET vhost-limits/v", "DELETE vhost-limits/v/max-queues",
		`PUT vhosts/v {"description":"d","tags":"a, b","default_queue_type":"quorum"}`, "GET vhosts/v" + ofHost,
		`PUT vhosts/v {"tags":["c"]}`, "GET vhosts/v" + ofHost, `PUT vhosts/w {"default_queue_type":"undefined"}`,
		"GET vhosts/w" + ofHost, "PUT vhosts/v {",
		`PUT vhost-limits/v/max-queues {"value":5}`, `PUT vhost-limits/v/max-connections {"value":-1}`, "GET vhost-limits",
		`PUT vhost-limits/v/other {"value":5}`, "PUT vhost-limits/v/max-queues {}",
		"DELETE vhost-limits/v/max-queues", "GET vhost-limits/v", "DELETE vhost-limits/v/max-connections",

		"GET users/u", "DELETE users/u", "GET users/u/permissions", "GET user-limits/u", "PUT permissions/v/u" + all,
		`PUT user-limits/u/max-connections {"value":1}`, `PUT users/u {"password":"p"}`,
		`PUT users/u {"tags":"","password":"p","password_hash":"AAAA"}`, `PUT users/u {"tags":"","password_hash":"?"}`,
		`PUT users/u {"tags":"","password":"p"}`, "GET users/u" + ofUser,
		`PUT users/u {"tags":"monitoring,own"}`, "GET users/u" + ofUser + ",password_hash", "GET user-limits/u",
		`PUT user-limits/u/max-connections {"value":7}`, `PUT user-limits/u/other {"value":7}`, "GET user-limits",
		`PUT users/u {"tags":["management"]}`, "GET users/u" + ofUser, "DELETE user-limits/u/max-connections",
		"DELETE user-limits/u/max-connections", "GET user-limits/u",

		"GET permissions/v/u", "DELETE permissions/v/u", "PUT permissions/x/u" + all, `PUT permissions/v/u {"read":""}`,
		`PUT permissions/v/u {"configure":"(","write":"","read":""}`, "PUT permissions/v/u" + all,
		`PUT permissions/v/u {"configure":"","write":"^$","read":"^a.b"}`, "GET permissions/v/u", "GET users/u/permissions",
		"GET vhosts/x/permissions", "DELETE topic-permissions/v/u",
		"GET vhosts/v/topic-permissions", "DELETE topic-permissions/v/u/e", "GET users/u/topic-permissions",
		"DELETE permissions/v/u", "PUT permissions/v/u" + all, "DELETE vhosts/v", "GET users/u/permissions",
		"DELETE users/u", "GET users/u",
	} {
		status, ours := weida.exchange(t, line)
		want, theirs := rabbit.exchange(t, line)
		if status == want && strings.Contains(fmt.Sprint(theirs), "error:not_found") {
			continue // weida has one body for all that is missing
		}
		for _, body := range []any{ours, theirs} {
			if fields, ok := body.(map[string]any); ok {
				delete(fields, "detail")
				if status == http.StatusBadRequest && !strings.Contains(fmt.Sprint(theirs), "_not_") {
					delete(fields, "reason") // weida names the cause in its own words
				}
			}
		}
		if status != want || !reflect.DeepEqual(ours, theirs) {
			t.Errorf("%s: weida answers %d %v, and RabbitMQ %d %v", line, status, ours, want, theirs)
		}
	}
}

// reconcile makes the calls with which the topology operator reconciles a team's resources.
func (s server) reconcile(t *testing.T, name, password string) {
	salt := rand.Text()[:4]
	sum := sha512.Sum512([]byte(salt + password))
	hash := base64.StdEncoding.EncodeToString(slices.Concat([]byte(salt), sum[:]))
	for _, line := range []string{
		`PUT vhosts/shop {"description":"","tags":"team","default_queue_type":"quorum","tracing":false}`,
		"GET vhost-limits/shop", `PUT vhost-limits/shop/max-queues {"value":10}`,
		fmt.Sprintf(`PUT users/%s {"name":%[1]q,"tags":"management,policymaker","password_hash":%q,`+
			`"hashing_algorithm":"rabbit_password_hashing_sha512"}`, name, hash),
		"GET user-limits/" + name, "PUT user-limits/" + name + `/max-connections {"value":10}`,
		"PUT permissions/shop/" + name + ` {"configure":".*","write":".*","read":".*"}`,
		`PUT exchanges/shop/events {"type":"topic","durable":true,"auto_delete":false,"arguments":{}}`,
		`PUT queues/shop/orders {"type":"quorum","durable":true,"arguments":{"x-queue-type":"quorum"}}`,
		`POST bindings/shop/e/events/q/orders {"source":"events","vhost":"shop","destination":"orders",` +
			`"destination_type":"queue","routing_key":"order.#","arguments":null,"properties_key":""}`,
		`PUT policies/shop/short {"vhost":"shop","pattern":"^orders","apply-to":"queues","name":"short","priority":0,` +
			`"definition":{"max-length":1000}}`,
	} {
		if status, body := s.exchange(t, line); status >= http.StatusMultipleChoices {
			t.Fatalf("%s: %d %v", line, status, body)
		}
	}
}

// specBytes returns the size of the specs of all resources.
func (s server) specBytes(t *testing.T) (size int) {
	for _, k := range kinds.Applied {
		list, err := s.cluster.Nodes[0].API.List(t.Context(), k.Kind)
		must(t, err)
		for _, resource := range list {
			size += len(resource.Spec)
		}
	}
	return size
}

func TestOperatorReconcilesWithoutClosingAConnection(t *testing.T) {
	tier.Long(t)
	const name, password = "-x3_Qk", "first-secret"
	s := startWeida(t)
	s.reconcile(t, name, password)
	conn := s.dial(t, name, password, "shop")
	ch, err := conn.Channel()
	must(t, err)
	deliveries, err := ch.Consume("orders", "", true, false, false, false, nil)
	must(t, err)
	s.reconcile(t, name, password)
	size := s.specBytes(t)
	for i := range 100 {
		login := make(chan error, 1)
		go func() { login <- s.logIn(name, password) }()
		s.reconcile(t, name, password)
		must(t, <-login)
		must(t, ch.Publish("events", "order.new", false, false, amqp091.Publishing{Body: fmt.Append(nil, i)}))
		if d := <-deliveries; string(d.Body) != fmt.Sprint(i) {
			t.Fatalf("after reconcile %d the consumer gets %q", i, d.Body)
		}
	}
	if now := s.specBytes(t); now != size {
		t.Errorf("the specs have grown from %d to %d bytes", size, now)
	}
	s.reconcile(t, name, "second-secret")
	must(t, s.logIn(name, "second-secret"))
	if s.logIn(name, password) == nil {
		t.Error("the former password logs in")
	}
	declare(t, conn, "own")
	closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
	for _, path := range []string{
		"bindings/shop/e/events/q/orders/order.%2523", "users/" + name, "policies/shop/short", "queues/shop/orders",
		"exchanges/shop/events", "vhosts/shop",
	} {
		if status, body := s.exchange(t, "DELETE "+path); status != http.StatusNoContent {
			t.Errorf("DELETE %s: %d %v", path, status, body)
		}
	}
	if <-closed == nil {
		t.Error("the connection of the deleted user has ended without an exception")
	}
}
