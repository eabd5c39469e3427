//go:build full

package rabbitapi_test

import (
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/lists"
)

const (
	allRights = `{"configure":".*","write":".*","read":".*"}`
	noRights  = `{"configure":"^$","write":"","read":"^$"}`
)

// do sends root's requests, each of which must succeed.
func (r rig) do(lines ...string) {
	r.T.Helper()
	for _, line := range lines {
		if a := r.ask("root", line); a.status >= http.StatusMultipleChoices {
			r.T.Fatalf("%s: %d %s", line, a.status, a.body)
		}
	}
}

func (r rig) client(name string) control.Client {
	return lists.First(r.Nodes[0].Registry().Clients, func(c control.Client) bool { return c.Metadata.Name == name })
}

func (r rig) changeClient(name string, change func(*control.ClientSpec)) {
	spec := r.client(name).Spec.WithDefaults()
	change(&spec)
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: name, Client: &spec})
}

// addUser makes a user through the API, and gives it a token, which is quicker to check than a password.
func (r rig) addUser(name, tags string) {
	r.do("PUT users/" + name + ` {"tags":"` + tags + `"}`)
	r.changeClient(name, func(s *control.ClientSpec) {
		s.Tokens = []control.Token{{Name: "t1", Hash: control.HashToken(tokenOf(name))}}
	})
}

func (r rig) login(user, password string) (*amqp091.Connection, error) {
	return amqp091.DialConfig("amqp://"+user+":"+password+"@"+r.Nodes[0].AMQPAddr().String(),
		amqp091.Config{Dial: virtual.Dial, Vhost: "/", Heartbeat: inprocess.Timeout})
}

func (a app) mayDeclare(queue string) bool {
	ch, err := a.conn.Channel()
	a.Check(err)
	_, err = ch.QueueDeclare(queue, true, false, queue == "", false, nil)
	return err == nil
}

func saltedUser(salt, password string) string {
	sum := sha512.Sum512([]byte(salt + password))
	return fmt.Sprintf(`{"tags":"","password_hash":%q,"hashing_algorithm":"rabbit_password_hashing_sha512"}`,
		base64.StdEncoding.EncodeToString(slices.Concat([]byte(salt), sum[:])))
}

func TestNewHashClosesNoConnectionAndEndsTheOldPassword(t *testing.T) {
	run(t, 1, func(r rig) {
		r.ask("root", "PUT users/-app "+saltedUser("1111", "first-secret")).has(201)
		r.do("PUT permissions/%2F/-app " + allRights)
		conn, err := r.login("-app", "first-secret")
		r.Check(err)
		defer conn.Close()
		r.ask("root", "PUT users/-app "+saltedUser("2222", "first-secret")).has(204)
		r.ask("root", `PUT users/-app {"tags":[],"password":"second-secret"}`).has(204)
		if !(app{r, conn, nil}).mayDeclare("jobs") {
			r.T.Error("the connection cannot declare after the change")
		}
		if _, err := r.login("-app", "first-secret"); err == nil {
			r.T.Error("the old password logs in")
		}
		before := r.client("-app").Spec
		r.do("PUT users/-app " + r.ask("root", "GET users/-app").has(200, `"tags":[],"limits":{}`).body)
		if !r.client("-app").Spec.Equal(before) {
			r.T.Error("the user has changed by a write of what was read")
		}
		if log := r.log.String(); strings.Contains(log, "-secret") || strings.Contains(log, "pbkdf2") ||
			!strings.Contains(log, "name=-app") {
			r.T.Errorf("the log has a secret, or lacks the change:\n%s", log)
		}
		r.changeClient("-app", func(s *control.ClientSpec) { s.Passwords[0].Replaces = "" }) // as weida's commands write
		r.Until("the connection is closed", conn.IsClosed)
	})
}

func TestUserWorksWithinItsPermissionsUntilItIsDeleted(t *testing.T) {
	run(t, 1, func(r rig) {
		const own = `^(amq\\.gen.*|jobs.*)$`
		r.addUser("app", "management, policymaker")
		r.ask("root", `PUT permissions/%2F/app {"configure":"`+own+`","write":"`+own+`|^amq.default$","read":".*"}`).has(201)
		r.ask("root", "GET users/app/permissions").has(200, `"vhost":"/","configure":"`+own+`"`)
		r.ask("root", `PUT vhosts/jobs-eu {"description":"private"}`).has(201)
		a := r.connect("app", "/")
		a.fill("jobs.1", 1, nil)
		r.Check(a.ch.ExchangeDeclare("jobs", "fanout", true, false, false, false, nil))
		r.Check(a.ch.QueueBind("jobs.1", "", "jobs", false, nil))
		if !a.mayDeclare("") || a.mayDeclare("audit") || a.mayDeclare("jobs-eu/x") {
			r.T.Error("the user's declares differ from its permission")
		}
		r.ask("app", "GET vhosts?columns=name").is(`[{"name":"/"}]`)
		r.ask("app", "GET vhosts/jobs-eu").has(200).lacks("private")
		r.ask("app", "GET vhost-limits/jobs-eu").has(404, `"reason":"Not Found"`)
		for _, line := range []string{
			"GET users", "GET users/app", "GET permissions", "GET vhosts/%2F/permissions", "GET user-limits", "PUT vhosts/x",
			"DELETE vhosts/%2F", `PUT users/app {"tags":"administrator"}`, "PUT permissions/jobs-eu/app " + allRights,
			`PUT vhost-limits/%2F/max-queues {"value":1}`, "DELETE users/root",
		} {
			r.ask("app", line).has(403)
		}
		r.ask("root", "DELETE users/app").has(204)
		r.Until("the connection is closed", a.conn.IsClosed)
		r.ask("root", "DELETE users/app").has(404, `"reason":"Not Found"`)
		if stopped := r.Nodes[0].Registry().Stopped; len(stopped) > 0 {
			r.T.Errorf("the user's bindings have stopped: %v", stopped)
		}
	})
}

func TestTagsAndLimitsChangeTheRightsAndKeepThePermissions(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addUser("watch", "monitoring")
		r.do(`PUT permissions/%2F/watch {"configure":"^a$","write":"^a$","read":".*"}`)
		before := r.client("watch").Spec
		r.ask("watch", "GET nodes").has(200)
		r.ask("watch", "PUT vhosts/x").has(403)
		r.do(`PUT users/watch {"tags":["administrator"]}`, `PUT user-limits/watch/max-connections {"value":0}`)
		r.ask("watch", "GET nodes").has(403)
		r.do(`PUT user-limits/watch/max-connections {"value":3}`, `PUT user-limits/watch/max-channels {"value":-1}`)
		r.ask("watch", "GET user-limits").is(`[{"user":"watch","value":{"max-channels":-1,"max-connections":3}}]`)
		if spec := r.client("watch").Spec; spec.Role != control.AdminRole || spec.Limits.Connections != 3 {
			r.T.Errorf("the administrator is %+v", spec)
		}
		r.do("DELETE user-limits/watch/max-connections", "DELETE user-limits/watch/max-channels",
			`PUT users/watch {"tags":"monitoring"}`)
		r.ask("root", "GET user-limits/watch").is("[]")
		if after := r.client("watch").Spec; !after.Equal(before) {
			r.T.Errorf("the client is %+v, and was %+v", after, before)
		}
	})
}

func TestReadShowsDriftAndWriteRepairsIt(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addUser("app", "monitoring")
		r.do("PUT vhosts/shop", "PUT permissions/shop/app "+allRights, "PUT permissions/%2F/app "+noRights,
			`PUT vhost-limits/shop/max-queues {"value":5}`)
		before := r.client("app").Spec
		for _, drift := range []func(*control.ClientSpec){
			func(s *control.ClientSpec) { s.Exchanges.Admin = nil },
			func(s *control.ClientSpec) { s.Consume = []string{"shop/a"} },
		} {
			r.changeClient("app", drift)
			r.ask("root", "GET permissions/shop/app").has(200, `"configure":"(?#approximate).*"`)
			r.ask("root", "GET permissions/%2F/app").has(200, `"write":""`)
			r.ask("root", "PUT permissions/shop/app "+allRights).has(204)
			if after := r.client("app").Spec; !after.Equal(before) {
				r.T.Errorf("the client is %+v, and was %+v", after, before)
			}
		}
		r.changeClient("app", func(s *control.ClientSpec) { *s = control.ClientSpec{Definition: s.Definition} })
		r.ask("root", "GET permissions/shop/app").has(404)
		r.ask("root", "GET users/app?columns=tags").is(`{"tags":[]}`)
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQuota, Name: "vhost:shop"})
		r.ask("root", "GET vhost-limits/shop").is("[]")

		r.addOwner("team")
		r.ask("root", "GET vhosts/team/permissions").is(`[{"user":"team","vhost":"team",` + allRights[1:] + "]")
		r.addClient("wide", control.ClientSpec{Consume: []string{"*"}})
		r.ask("root", "PUT permissions/shop/wide "+noRights).has(400, "would keep its access")
		r.ask("root", "DELETE permissions/shop/wide").has(400, "would keep its access")
	})
}

func TestRefusalChangesNothing(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addUser("app", "")
		r.addClient("imported", control.ClientSpec{Consume: []string{"jobs*"}, Definition: "{}"})
		r.do("PUT vhosts/shop", "PUT vhosts/a%2Fb")
		r.connect("root", "/").fill("eu/jobs", 0, nil)
		before := r.Nodes[0].Registry()
		for line, part := range map[string]string{
			"PUT vhosts/%2Fshop":                                                       "would share names",
			"PUT vhosts/shop%2Feu":                                                     "would share names",
			"PUT vhosts/a":                                                             "would share names",
			"PUT vhosts/%2F%2F":                                                        "would share names",
			"PUT vhosts/eu":                                                            "would share names",
			"PUT vhosts/jobs-eu":                                                       "would cover the virtual host",
			"PUT users/x {}":                                                           "tags_not_present",
			`PUT vhosts/x {"tracing":true}`:                                            "does not trace",
			`PUT vhosts/x {"default_queue_type":"lazy"}`:                               "is not known",
			`PUT users/x {"tags":7}`:                                                   "tags",
			`PUT users/x%20y {"tags":""}`:                                              "has the character",
			`PUT users/x {"tags":"","password_hash":"AAAA"}`:                           "36 bytes",
			`PUT users/guest {"tags":"","password":"guest"}`:                           "loopback",
			`PUT vhost-limits/shop/max-connections {"value":9}`:                        "cannot limit",
			`PUT vhost-limits/shop/max-queues {"value":0}`:                             "at least 1",
			`PUT user-limits/app/max-channels {"value":9}`:                             "cannot limit",
			`PUT user-limits/app/max-connections {}`:                                   "needs a value",
			`PUT permissions/shop/app {"read":".*"}`:                                   "needs configure",
			"PUT permissions/%2Fshop/app " + allRights:                                 "vhost_or_user_not_found",
			"PUT permissions/nowhere/app " + allRights:                                 "vhost_or_user_not_found",
			"PUT permissions/shop/nobody " + allRights:                                 "vhost_or_user_not_found",
			`PUT permissions/shop/app {"configure":"","write":"","read":"-eu$"}`:       "no list of names",
			`PUT permissions/shop/app {"configure":"","write":"(","read":""}`:          "not a regular expression",
			`PUT permissions/%2F/app {"configure":"","write":"","read":"^shop/"}`:      "another virtual host",
			`PUT permissions/shop/app {"configure":".*","write":"^a","read":".*"}`:     "may bind",
			`PUT topic-permissions/shop/app {"exchange":"e","write":"^a","read":".*"}`: "routing keys",
		} {
			r.ask("root", line).has(400, part)
		}
		r.ask("root", "DELETE vhosts/%2Fshop").has(404)
		r.ask("root", "DELETE vhosts/a").has(404)
		after := r.Nodes[0].Registry()
		if fmt.Sprint(before.Clients, before.Definitions) != fmt.Sprint(after.Clients, after.Definitions) ||
			len(after.Quotas) > 0 {
			r.T.Error("a refused request has changed the registry")
		}
	})
}

func TestHostHasItsEffectsAndItsDeletionReachesNoOther(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addUser("app", "")
		r.ask("root", `PUT vhosts/%2Fshop {"description":"d","tags":"a,b","default_queue_type":"quorum"}`).has(201)
		r.ask("root", "GET vhosts/%2Fshop").has(200, `"description":"d","tags":["a","b"],"default_queue_type":"quorum"`)
		r.do("PUT permissions/%2Fshop/app "+allRights, "PUT permissions/%2F/app "+allRights,
			`PUT vhost-limits/%2Fshop/max-queues {"value":2}`, `PUT vhost-limits/%2F/max-queues {"value":9}`)
		shop, other := r.connect("app", "/shop"), r.connect("app", "/")
		for _, a := range []app{shop, other} {
			for _, name := range []string{"e1", "e2", "e3"} {
				r.Check(a.ch.ExchangeDeclare(name, "fanout", true, false, false, false, nil))
			}
			a.fill("dead", 0, nil)
			a.fill("jobs", 1, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			r.Check(a.ch.QueueBind("jobs", "k", "amq.direct", false, nil))
		}
		if shop.mayDeclare("third") {
			r.T.Error("the host has more queues than its limit")
		}
		r.ask("root", "GET queues?name=jobs&columns=vhost,type").has(200, `{"vhost":"/shop","type":"quorum"}`,
			`{"vhost":"/","type":"classic"}`)

		r.do(`PUT vhost-limits/%2Fshop/max-queues {"value":3}`)
		other.fill("shop/stray", 0, nil)

		r.ask("root", "DELETE vhosts/%2F").has(204)
		r.Until("the connection is closed", other.conn.IsClosed)
		r.ask("root", "GET permissions?columns=vhost").is(`[{"vhost":"/shop"}]`)
		r.ask("root", "GET vhost-limits").is(`[{"vhost":"/shop","value":{"max-queues":3}}]`)
		r.Until("only the other host has queues", func() bool { return len(r.Nodes[0].Registry().Queues) == 3 })
		shop.hold("jobs", 1)

		r.ask("root", "DELETE vhosts/%2Fshop").has(204)
		r.ask("root", "GET vhosts/%2Fshop").has(404)
		r.ask("root", "GET permissions").is("[]")
		r.ask("root", "GET topic-permissions").is("[]")
		r.Until("nothing is left", func() bool {
			left := r.Nodes[0].Registry()
			return len(left.Queues)+len(left.Exchanges)+len(left.Quotas)+len(left.Definitions) == 0
		})
	})
}

func TestExportedAccessCanBeImported(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addClient("native", control.ClientSpec{Consume: []string{"orders", "eu/*"}})
		const file = `POST definitions {"vhosts":[{"name":"shop","metadata":{"description":"d","tags":["t"]}}],` +
			`"users":[{"name":"app","tags":[],"password":"first-secret","limits":[]},` +
			`{"name":"guest","tags":"administrator","password":"guest"}],` +
			`"parameters":[{"vhost":"shop","component":"vhost-limits","name":"limits","value":{"max-queues":4}}],` +
			`"permissions":[{"user":"app","vhost":"shop","configure":"","write":"","read":%q}]}`
		r.ask("root", fmt.Sprintf(file, "x$")).has(400, "app", "no list of names")
		if left := r.Nodes[0].Registry(); len(left.Clients) != 2 || len(left.Definitions)+len(left.Quotas) > 0 {
			r.T.Error("a refused file has changed the registry")
		}
		r.do(fmt.Sprintf(file, ".*"))
		exported := r.ask("root", "GET definitions").has(200, `"description":"d"`, `"max-queues":4`, `"read":".*"`)
		exported.lacks("pbkdf2")
		r.do("POST definitions " + exported.body)
		r.ask("root", "GET definitions").is(exported.body)
		native := r.client("native").Spec
		if len(r.client("app").Spec.Passwords) != 1 || len(r.client("guest").Spec.Passwords) != 0 ||
			len(native.Consume) != 2 || len(native.Exchanges.Consume) != 0 {
			r.T.Errorf("the clients are %+v", r.Nodes[0].Registry().Clients)
		}
	})
}

func TestConcurrentWritesOnAllNodesLoseNothing(t *testing.T) {
	run(t, 3, func(r rig) {
		r.addUser("app", "")
		var group sync.WaitGroup
		for i := range 10 {
			group.Go(func() {
				r.send(r.request(i%3, "root", fmt.Sprint("PUT vhosts/h", i))).has(201)
				r.send(r.request((i+1)%3, "root", fmt.Sprintf("PUT permissions/h%d/app %s", i, allRights))).has(201)
			})
		}
		statuses := make([]int, 2)
		for i, host := range []string{"n", "n%2Fm"} {
			group.Go(func() { statuses[i] = r.send(r.request(i, "root", "PUT vhosts/"+host)).status })
		}
		group.Wait()
		if statuses[0]+statuses[1] != 201+400 {
			r.T.Errorf("two hosts that share names got %v", statuses)
		}
		written := r.ask("root", "GET users/app/permissions").body
		if strings.Count(written, allRights[1:]) != 10 || len(r.client("app").Spec.Admin) != 10 {
			r.T.Errorf("the permissions are %s", written)
		}
	})
}

func TestProtectedHostIsNotDeleted(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`POST definitions {"vhosts":[{"name":"shop","metadata":{"protected_from_deletion":true}}]}`,
			`PUT vhosts/shop {"description":"new"}`, "PUT queues/shop/jobs")
		r.ask("root", "DELETE vhosts/shop").has(412, "protected")
		_, err := r.Admin(0).Delete(r.Ctx, control.KindDefinition, "vhost:shop", adminclient.DeleteOptions{})
		if !strings.Contains(fmt.Sprint(err), "protected") {
			r.T.Errorf("the deletion of its definition ends with %v", err)
		}
		r.ask("root", "GET queues/shop/jobs").has(200)
		r.do(`PUT vhosts/shop {"protected_from_deletion":false}`, "DELETE vhosts/shop")
	})
}

func TestDeletedHostLeavesNoDelayedMessages(t *testing.T) {
	run(t, 1, func(r rig) {
		exists := func(host string) bool {
			return slices.ContainsFunc(r.Nodes[0].Registry().Queues, func(q control.Queue) bool {
				return q.Metadata.Name == "amq.delayed:"+host+"/x" && q.Metadata.DeletionTimestamp == 0
			})
		}
		// The exchange of "during" ends with the deletion of its host, and the others end before it.
		for _, host := range []string{"before", "during", "kept"} {
			r.do("PUT vhosts/"+host, "PUT queues/"+host+"/jobs", "PUT exchanges/"+host+
				`/x {"type":"x-delayed-message","auto_delete":true,"arguments":{"x-delayed-type":"fanout"}}`,
				"POST bindings/"+host+"/e/x/q/jobs {}")
			r.Until("the exchange has its queue", func() bool { return exists(host) })
		}
		r.do("DELETE queues/before/jobs", "DELETE queues/kept/jobs")
		r.Until("the exchange has ended", func() bool { return r.ask("root", "GET exchanges/before/x").status == 404 })
		r.do("DELETE vhosts/before", "DELETE vhosts/during", "DELETE vhosts/%2F")
		if got := lists.Map([]string{"before", "during", "kept"}, exists); !slices.Equal(got, []bool{false, false, true}) {
			r.T.Errorf("which hosts have a queue of delayed messages: %v", got)
		}
	})
}

func TestDeletionOfADelayQueueIsRefusedForGood(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`PUT exchanges/%2F/x {"type":"x-delayed-message","arguments":{"x-delayed-type":"fanout"}}`)
		r.Until("the exchange has its queue", func() bool {
			return slices.ContainsFunc(r.Nodes[0].Registry().Queues, func(q control.Queue) bool { return q.Spec.Delays })
		})
		for _, query := range []string{"", "?if-empty=true"} {
			r.ask("root", "DELETE queues/%2F/amq.delayed:x"+query).has(400, "belongs to a delayed exchange")
		}
	})
}

func TestPasswordMayEqualAnotherClientsToken(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do("PUT users/app "+saltedUser("1111", tokenOf("root")), "PUT permissions/%2F/app "+allRights,
			"PUT users/other "+saltedUser("1111", "own-secret"), "PUT permissions/%2F/other "+allRights)
		conn, err := r.login("app", tokenOf("root"))
		r.Check(err)
		defer conn.Close()
		r.ask("root", "GET connections").has(200, `"user":"app"`)
		if _, err := r.login("other", tokenOf("root")); err == nil {
			r.T.Error("the token of one client logs another in")
		}
	})
}
