//go:build system

package interop

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// artemisCase is a flow whose destination has the settings of one address-setting in broker.xml.
type artemisCase struct {
	*flow
	server *artemis
}

// newCase creates the queue in weida, and nothing in Artemis. kind is the first word of the address.
func (a *artemis) newCase(r *rig, d direction, kind string) artemisCase {
	r.t.Helper()
	name := uniqueName(kind)
	r.createQueue(name, control.QueueSpec{})
	return artemisCase{r.flowBetween(a, d, name, kind+"."+name), a}
}

// declare creates the Artemis queue, with the settings of artemis.createQueue.
func (c artemisCase) declare(settings string) {
	c.t.Helper()
	c.step("create "+c.remote, func(ctx context.Context) error { return c.server.createQueue(ctx, c.remote, settings) })
}

func (c artemisCase) manage(resource, operation string, args ...any) (result string) {
	c.t.Helper()
	c.step(operation, func(ctx context.Context) (err error) {
		result, err = c.server.manage(ctx, resource, operation, args...)
		return err
	})
	return result
}

// holds waits until the Artemis queue has n messages, including those that are not settled.
func (c artemisCase) holds(n int) {
	c.t.Helper()
	c.within(fmt.Sprintf("%s holds %d messages", c.remote, n), func() error {
		if got := c.manage("queue."+c.remote, "getMessageCount"); got != fmt.Sprintf("[%d]", n) {
			return c.explain(fmt.Errorf("it holds %s", got))
		}
		return nil
	})
}

// pass has the connector move n numbered messages.
func (c artemisCase) pass(n int) {
	c.t.Helper()
	c.feed(numbered(0, n))
	c.apply()
	c.within("the connector has moved all messages", c.hasMoved(n))
}

// stopped checks that the connector keeps failing for the reason, after it has moved so many messages.
func (c artemisCase) stopped(reason driver.Reason, text string, moved int) {
	c.t.Helper()
	amqpRetries(c.flow, reason, text, 1)
	if got := c.movedNow(); got != moved {
		c.t.Fatalf("%d messages have moved, want %d", got, moved)
	}
}

// artemisCases are subtests by name.
type artemisCases map[string]func(*artemis, *rig)

// The further acceptors of the broker in TestArtemisCases.
const acceptorTLS, acceptorIdleLimit, acceptorNoIdleLimit = 0, 1, 2

// The cases share one broker and one node, and restart neither.
func TestArtemisCases(t *testing.T) {
	tier.Long(t)
	jarsOf(t, "WEIDA_ARTEMIS")
	t.Parallel()
	shared := newRig(t, 1)
	a := startArtemis(t, artemisTLSAcceptor(shared), "amqpIdleTimeout=20000", "amqpIdleTimeout=0")
	for group, cases := range map[string]artemisCases{
		"address": artemisAddresses(), "permission": artemisPermissions(), "full": artemisFullAddresses(),
		"drop":    artemisDrops(),
		"message": {"unfit": artemisUnfitMessages}, "connection": {"idle": artemisIdle, "TLS": artemisTLS},
	} {
		for name, run := range cases {
			t.Run(group+" "+name, func(t *testing.T) {
				t.Parallel()
				r := *shared
				r.t, r.ctx = t, t.Context()
				run(a, &r)
			})
		}
	}
}

// artemisAddresses has the kinds of address. Artemis accepts and drops a message for a multicast address without a
// queue. By default, it creates such an address for any unknown name.
func artemisAddresses() artemisCases {
	multicast := func(c artemisCase) { c.manage("broker", "createAddress", c.remote, "MULTICAST") }
	return artemisCases{
		"sink to an auto-created address": func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "auto")
			c.pass(5)
			c.holds(5)
			c.arrived(5)
		},
		"source from an auto-created address": func(a *artemis, r *rig) {
			c := a.newCase(r, source, "auto")
			c.apply()
			c.within("Artemis has created a queue", func() error {
				_, err := a.manage(c.ctx, "queue."+c.remote, "getMessageCount")
				return err
			})
			c.pass(5)
			c.arrived(5)
		},
		"sink to a multicast address": func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "auto")
			multicast(c)
			c.feed(numbered(0, 5))
			c.apply()
			c.stopped(driver.Unroutable, "multicast", 0)
			if types := c.manage("address."+c.remote, "getRoutingTypesAsJSON"); strings.Contains(types, "ANYCAST") {
				c.t.Errorf("the sink has changed the address to %s", types)
			}
			c.declare(`,"routing-type":"MULTICAST"`)
			c.spec.Policy["capabilities"] = "topic"
			c.apply()
			c.remote += "::" + c.remote
			c.arrived(5)
		},
		"source from a multicast address": func(a *artemis, r *rig) {
			c := a.newCase(r, source, "plain")
			c.declare(`,"routing-type":"MULTICAST"`)
			c.feed(numbered(0, 5))
			c.apply()
			c.stopped(driver.Refused, "ADDRESS::QUEUE", 0)
			c.spec.Policy["capabilities"] = "topic"
			c.apply()
			c.within("the capability is refused", func() error {
				s, err := c.state()
				if err == nil && !strings.Contains(s.Activity.Message, "policy.capabilities") {
					err = fmt.Errorf("%+v", s.Activity)
				}
				return err
			})
			delete(c.spec.Policy, "capabilities")
			c.spec.Policy["source"] += "::" + c.remote
			c.apply()
			c.arrived(5)
		},
		"sink to one queue of a multicast address": func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "plain")
			multicast(c)
			c.spec.Policy["target"] += "::" + c.remote
			c.feed(numbered(0, 5))
			c.apply()
			c.stopped(driver.NotFound, "", 0)
			c.declare(`,"routing-type":"MULTICAST"`)
			c.remote = c.spec.Policy["target"]
			c.arrived(5)
		},
		"sink to an address of both types": func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "plain")
			c.manage("broker", "createAddress", c.remote, "ANYCAST,MULTICAST")
			subscription := artemisCase{r.flowBetween(a, sink, c.spec.Queue, c.remote+".subscription"), a}
			subscription.declare(fmt.Sprintf(`,"routing-type":"MULTICAST","address":%q`, c.remote))
			c.pass(5)
			subscription.holds(5)
		},
		"sink to an anycast address without a queue": func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "plain")
			c.manage("broker", "createAddress", c.remote, "ANYCAST")
			c.feed(numbered(0, 5))
			c.apply()
			c.stopped(driver.NotFound, "", 0)
			c.createRemote()
			c.arrived(5)
		},
		"sink whose queue is deleted": func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "plain")
			c.createRemote()
			c.pass(1)
			c.manage("broker", "destroyQueue", c.remote, true, false)
			c.feed(numbered(0, 5))
			c.stopped(driver.NotFound, "", 1)
			c.createRemote()
			c.arrived(5)
		},
		"source whose queue is deleted": func(a *artemis, r *rig) {
			c := a.newCase(r, source, "plain")
			c.createRemote()
			c.pass(1)
			c.manage("broker", "destroyQueue", c.remote, true, false)
			c.stopped(driver.NotFound, "", 1)
			c.createRemote()
			c.feed(numbered(1, 5))
			c.arrived(5)
		},
	}
}

func artemisPermissions() artemisCases {
	least := func(d direction, wrong, right string) func(*artemis, *rig) {
		return func(a *artemis, r *rig) {
			c := a.newCase(r, d, "plain")
			c.flow = r.flowBetween(a, d, c.spec.Queue, "least."+c.remote)
			c.createRemote()
			c.feed(numbered(0, 5))
			c.spec.Policy["user"] = wrong
			c.apply()
			c.stopped(driver.PermissionMissing, "", 0)
			c.spec.Policy["user"] = right
			c.apply()
			c.arrived(5)
		}
	}
	mayNotCreate := func(d direction) func(*artemis, *rig) {
		return func(a *artemis, r *rig) {
			c := a.newCase(r, d, "auto")
			c.spec.Policy["user"] = "sender"
			c.apply()
			c.stopped(driver.PermissionMissing, "CREATE_ADDRESS", 0)
		}
	}
	return artemisCases{
		"source": least(source, "sender", "consumer"), "source may not create": mayNotCreate(source),
		"sink": least(sink, "consumer", "sender"), "sink may not create": mayNotCreate(sink),
		"no login": func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "plain")
			delete(c.spec.Policy, "user")
			delete(c.spec.Policy, "passwordFile")
			c.apply()
			c.stopped(driver.CredentialsWrong, "policy.user", 0)
		},
	}
}

// artemisFullAddresses has addresses that are full at 5 messages. Artemis gives a new link credit for 1000.
func artemisFullAddresses() artemisCases {
	const n = 1200
	full := func(a *artemis, r *rig, kind string) artemisCase {
		c := a.newCase(r, sink, kind)
		c.createRemote()
		c.spec.Loss += ",unfit" // a full address must not make a message unfit
		return c
	}
	drain := func(c artemisCase, n int) {
		y := newTally(n)
		c.step("read the full queue", func(ctx context.Context) error {
			return c.explain(c.sys.Consume(ctx, c.remote, y.add))
		})
		c.must(y.incomplete())
	}
	return artemisCases{
		"FAIL": func(a *artemis, r *rig) {
			c := full(a, r, "fail")
			// Artemis must not take the repeat of a rejected message for a duplicate.
			list := numbered(0, 12)
			for i := range list {
				list[i].Headers = artemisDuplicateID(strconv.Itoa(i))
			}
			c.feed(list)
			c.apply()
			if s := c.degraded(driver.Refused); !strings.Contains(s.Activity.Message, "resource-limit-exceeded") {
				c.t.Errorf("%+v", s.Activity)
			}
			drain(c, len(list))
		},
		"BLOCK": func(a *artemis, r *rig) {
			c := full(a, r, "block")
			c.pass(1000)
			c.feed(numbered(1000, n))
			if s := c.degraded(driver.Unreachable); !strings.Contains(s.Activity.Message, "blocks publishers") {
				c.t.Errorf("%+v", s.Activity)
			}
			drain(c, n)
		},
		"PAGE": func(a *artemis, r *rig) {
			c := full(a, r, "page")
			c.pass(n)
			c.arrived(n)
		},
	}
}

// artemisDuplicateID returns the headers with which a sink sends Artemis's property for duplicate detection.
func artemisDuplicateID(id string) map[string]string {
	return map[string]string{"_amq_dupl_id": id, "weida-names": "_amq_dupl_id=_AMQ_DUPL_ID"}
}

// artemisDrops has the settings with which Artemis accepts a message and drops it. A sink cannot see that, so the
// manual lists them.
func artemisDrops() artemisCases {
	keeps := func(kind, settings string, n int) func(*artemis, *rig) {
		return func(a *artemis, r *rig) {
			c := a.newCase(r, sink, kind)
			c.declare(settings)
			c.pass(20)
			c.holds(n)
		}
	}
	with := func(headers map[string]string, n int) func(*artemis, *rig) {
		return func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "plain")
			c.createRemote()
			c.feed(slices.Repeat([]message{{Body: []byte("same"), Headers: headers}}, 3))
			c.apply()
			c.within("the sink has moved all messages", c.hasMoved(3))
			c.holds(n)
		}
	}
	return artemisCases{
		"DROP":                  keeps("drop", "", 5),
		"ring-size":             keeps("plain", `,"ring-size":3`, 3),
		"filter":                keeps("plain", `,"filter-string":"color='red'"`, 0),
		"purge-on-no-consumers": keeps("plain", `,"purge-on-no-consumers":true`, 0),
		"enabled":               keeps("plain", `,"enabled":false`, 0),
		"duplicate id":          with(artemisDuplicateID("1"), 1),
		"same message-id":       with(map[string]string{"message-id": "1"}, 3),
		"expired":               with(map[string]string{"amqp-absolute-expiry-time": "2001-01-01T00:00:00Z"}, 0),
		"topic without a queue": func(a *artemis, r *rig) {
			c := a.newCase(r, sink, "auto")
			c.spec.Policy["capabilities"] = "topic"
			c.pass(5)
			if s, err := c.state(); err != nil || !strings.Contains(s.Activity.Basis, "no queue") {
				c.t.Errorf("the status does not name the loss: %+v, %v", s.Activity, err)
			}
			if got := c.manage("address."+c.remote, "getUnRoutedMessageCount"); got != "[5]" {
				c.t.Errorf("Artemis has dropped %s messages", got)
			}
		},
	}
}

func artemisUnfitMessages(a *artemis, r *rig) {
	r.step("create dead", func(ctx context.Context) error { return a.Create(ctx, "dead") })
	in, undecodable := a.newCase(r, source, "unfit"), a.newCase(r, source, "unfit")
	in.createRemote()
	a.bodiesAndTypes(in.flow, "dead")
	undecodable.createRemote()
	a.rejectsUndecodable(undecodable.flow, "dead")
}

// artemisIdle leaves connections without messages for longer than Artemis's idle timeout, and than weida's 30 s.
func artemisIdle(a *artemis, r *rig) {
	var cases []artemisCase
	for _, addr := range []string{a.extra[acceptorIdleLimit], a.extra[acceptorNoIdleLimit]} {
		for _, d := range []direction{source, sink} {
			c := a.newCase(r, d, "plain")
			c.createRemote()
			c.spec.Address = "amqp://" + addr
			c.pass(1)
			cases = append(cases, c)
		}
	}
	attempts := func() (list []uint64) {
		for _, c := range cases {
			s, err := c.state()
			r.must(err)
			list = append(list, s.Activity.Attempts)
		}
		return list
	}
	before := attempts()
	time.Sleep(35 * time.Second) // the silence is the subject of the test
	for _, c := range cases {
		c.feed(numbered(1, 2))
		c.arrived(2)
	}
	if after := attempts(); !slices.Equal(before, after) {
		r.t.Errorf("the connectors had made %v attempts, and now %v", before, after)
	}
}

// artemisTLSAcceptor writes certificates, and returns the parameters of an acceptor that uses them.
func artemisTLSAcceptor(r *rig) string {
	amqpCertificates(r)
	dir := filepath.Join(r.Dir, "files", "credentials")
	r.writeCredential("credentials/server.cfg", fmt.Sprintf("source.key=%s/server.key\nsource.cert=%[1]s/server.pem", dir))
	return fmt.Sprintf("sslEnabled=true;wantClientAuth=true;saslMechanisms=PLAIN,EXTERNAL;"+
		"keyStoreType=PEMCFG;keyStorePath=%s/server.cfg;trustStoreType=PEM;trustStorePath=%[1]s/ca.pem", dir)
}

func artemisTLS(a *artemis, r *rig) {
	secure := func(d direction, certificate string) artemisCase {
		c := a.newCase(r, d, "plain")
		c.createRemote()
		c.spec.Address, c.spec.Policy["caFile"] = "amqps://"+a.extra[acceptorTLS], "credentials/ca.pem"
		if certificate != "" {
			delete(c.spec.Policy, "user")
			delete(c.spec.Policy, "passwordFile")
			c.spec.Policy["certFile"] = "credentials/" + certificate + ".pem"
			c.spec.Policy["keyFile"] = "credentials/" + certificate + ".key"
		}
		return c
	}
	for _, c := range []artemisCase{secure(source, ""), secure(sink, user)} {
		c.pass(3)
		c.arrived(3)
	}

	c := secure(sink, "server") // the certificate is valid, and names no user
	c.apply()
	c.stopped(driver.CredentialsWrong, "", 0)

	c = secure(source, "")
	delete(c.spec.Policy, "caFile")
	c.apply()
	c.stopped(driver.CredentialsWrong, "policy.caFile", 0)
}
