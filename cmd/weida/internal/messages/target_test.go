//go:build full

package messages

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/maintenance"
	"weida/cmd/weida/internal/remote"
	"weida/fuzz/testbed/fields"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// targetPolicy is a spec under which a queue can drop or refuse messages. The target has one message of jobBytes, and
// gets three more.
type targetPolicy struct {
	spec    string // as JSON
	refuses bool   // the queue itself refuses some
	drops   bool   // it would drop some at once
	note    string // names the loss that can come later
}

const jobBytes = 100

// targetPolicies are by the field of control.QueueSpec that they test.
var targetPolicies = map[string]targetPolicy{
	"Limits.Messages":        {spec: `"limits":{"messages":2}`, refuses: true},
	"Limits.Bytes":           {spec: `"limits":{"bytes":800}`, refuses: true},
	"Delivery.RejectPublish": {spec: `"delivery":{"maxLength":2,"rejectPublish":true}`, refuses: true},

	"Delivery.MaxLength":          {spec: `"delivery":{"maxLength":2}`, drops: true, note: "are deleted"},
	"Delivery.MaxLengthBytes":     {spec: `"delivery":{"maxLengthBytes":250}`, drops: true, note: "maximum length"},
	"Delivery.MaxLengthZero":      {spec: `"delivery":{"maxLengthZero":true}`, drops: true, note: "maximum length"},
	"Delivery.MaxLengthBytesZero": {spec: `"delivery":{"maxLengthBytesZero":true}`, drops: true, note: "maximum length"},
	"Delivery.TTLZero":            {spec: `"delivery":{"ttlZero":true}`, drops: true, note: "ttl"},
	"Delivery.DeadLetterQueue": {
		spec: `"delivery":{"maxLength":2,"deadLetterQueue":"dead"}`, drops: true, note: "dead letters",
	},
	"Delivery.DeadLetterExchange": {
		spec: `"delivery":{"maxLength":2,"deadLetterExchange":"unbound"}`, drops: true, note: "dead letters",
	},
	"Delivery.RejectPublishDLX": {
		spec: `"delivery":{"maxLength":2,"rejectPublishDlx":true,"deadLetterQueue":"dead"}`, refuses: true,
	},
	"Stream": {spec: `"stream":true,"history":{"bytes":800}`, drops: true, note: "history.bytes"},

	"History.Bytes":        {spec: `"history":{"bytes":800}`, note: "history.bytes"},
	"History.Age":          {spec: `"stream":true,"history":{"age":"1h"}`, note: "history.age"},
	"Delivery.TTL":         {spec: `"delivery":{"ttl":"1h"}`, note: "ttl"},
	"Delivery.MaxAttempts": {spec: `"delivery":{"maxAttempts":2}`, note: "maxAttempts"},
	"Lifetime.Expires":     {spec: `"lifetime":{"expires":"1h"}`, note: "expires"},
	"Lifetime.AutoDelete":  {spec: `"lifetime":{"autoDelete":true}`, note: "autoDelete"},
	"Durability":           {spec: `"durability":"written"`, note: "power cut"},
}

// harmlessFields make no queue drop a message by themselves. Two of them refuse single messages.
var harmlessFields = strings.Fields(`Replicas Placement.Nodes Placement.PreferredLeader DrainDeadline Compression
	Limits.MessageBytes Limits.GroupMessages Deduplication.Keys Deduplication.Window VirtualHost OmitDeliveryCount
	Delays Restoring DeclaredArguments Policies Pool
	DeleteOnCancel IgnoredArguments AcceptedArguments PriorityLevels Delivery.Backoff.Initial Delivery.Backoff.Max
	Delivery.AckTimeout Delivery.SingleActiveConsumer Delivery.DeadLetterRoutingKey Delivery.DeadLetterEmptyKey
	Delivery.GroupConcurrency Delivery.KeepUnroutable Delivery.FailedRetryDelay Delivery.ReturnedRetryDelay
	Delivery.MaxRetryDelay`)

func TestEveryFieldOfATargetIsClassified(t *testing.T) {
	var exclusive control.Queue // only a connection can make one
	for _, path := range fields.Paths[control.QueueSpec]() {
		if strings.HasPrefix(path, "Lifetime.Exclusive.") {
			fields.Change(&exclusive.Spec, path)
		} else if _, tested := targetPolicies[path]; tested == slices.Contains(harmlessFields, path) {
			t.Errorf("%s belongs in either targetPolicies or harmlessFields; if it can drop messages, package capacity "+
				"must know it", path)
		}
	}
	if notes := fmt.Sprint(capacity.Target{Queue: &exclusive}.Notes()); !strings.Contains(notes, "exclusive") {
		t.Errorf("an exclusive queue has the notes %s", notes)
	}
}

// targetRig is a cluster with a context file.
type targetRig struct {
	*inprocess.Cluster
	remote remote.Cluster
	conn   *client.Client
}

func startTargetRig(t *testing.T, nodes int) *targetRig {
	searches := func(c *broker.Config) { c.AdminMessages = true }
	r := &targetRig{Cluster: inprocess.Start(t, nodes, inprocess.AdminPort, inprocess.AdminRole, searches)}
	r.conn, r.remote.ContextFlag = r.Client(), filepath.Join(t.TempDir(), "context.yaml")
	file := r.ContextFile()
	file.Admin = fmt.Sprint("http://", r.Nodes[0].AdminAddr())
	r.Check(file.Write(r.remote.ContextFlag))
	return r
}

// fill makes a queue with some messages.
func (r *targetRig) fill(queue, specJSON string, messages int) {
	var spec control.QueueSpec
	r.Check(json.Unmarshal([]byte("{"+specJSON+"}"), &spec))
	r.MakeQueue(queue, spec)
	p := r.Producer(r.conn, queue, client.ProducerOptions{Want: wire.Stored(wire.Written)})
	for i := range messages {
		r.Publish(p, client.Message{Bytes: fmt.Appendf(nil, "%0*d", jobBytes, i)})
	}
	r.Check(p.Close(r.Ctx))
}

// counts returns how many messages a queue has, and how many it has lost.
func (r *targetRig) counts(queue string) (kept, lost uint64) {
	time.Sleep(time.Second) // a tick drops messages
	live := r.Live(queue)
	if live.Streamed > 0 {
		return live.History.Messages, live.History.First
	}
	return live.Ready, live.In - live.Ready - live.Accepted
}

// replay returns the warnings of a replay.
func (r *targetRig) replay(o ReplayOptions) (string, error) {
	var notes strings.Builder
	o.Yes = true
	o.From, o.Until, o.Warnings = cmp.Or(o.From, "first"), "next", &notes
	err := Replay(r.Ctx, r.remote, o, func(Replayed) error { return nil })
	return notes.String(), err
}

// transfer takes three messages to a target, and returns what the command says. It has --yes, which allows no drop at
// once.
func (r *targetRig) transfer(command, from, to string, dry, allowDrops bool) (string, error) {
	ctx := adminclient.WithConsent(r.Ctx)
	switch command {
	case "move":
		x := status.Selection{Offsets: []uint64{0, 1, 2}, AllowDrops: allowDrops}
		done, err := maintenance.TakeSelection(ctx, r.Admin(0), from, to, x, dry, func() {})
		return fmt.Sprint(done.Notes), err
	case "redrive":
		o := adminclient.RedriveOptions{To: to, DryRun: dry, AllowDrops: allowDrops}
		done, err := maintenance.Redrive(ctx, r.Admin(0), from, o, func() {})
		return fmt.Sprint(done.Notes), err
	}
	return r.replay(ReplayOptions{Queue: from, To: to, DryRun: dry, AllowDrops: allowDrops})
}

func TestNoCommandPushesMessagesOutOfItsTarget(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"replay", "move", "redrive"} {
		t.Run(command, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				r := startTargetRig(t, 3)
				r.MakeQueue("dead", control.QueueSpec{})
				r.MakeExchange("unbound", control.ExchangeFanout)
				for _, field := range slices.Sorted(maps.Keys(targetPolicies)) {
					r.cross(t, command, field, targetPolicies[field])
				}
			})
		})
	}
}

func (r *targetRig) cross(t *testing.T, command, to string, p targetPolicy) {
	from := "for." + to
	r.fill(from, `"durability":"written","history":{"age":"24h"}`, 3)
	r.fill(to, p.spec, 1)
	keptBefore, lostBefore := r.counts(to)
	for _, dry := range []bool{true, false} {
		notes, err := r.transfer(command, from, to, dry, false)
		stops := err != nil && exit.Status(err) == exit.Refused
		warned := dry && p.refuses && strings.Contains(notes, "may stop early")
		if p.refuses || p.drops {
			if !stops && !warned {
				t.Errorf("%s, dry %v: it is not refused: %v, %s", to, dry, err, notes)
			}
		} else if err != nil || !strings.Contains(notes, p.note) {
			t.Errorf("%s, dry %v: want a note on %q, got %v, %s", to, dry, p.note, err, notes)
		}
	}
	kept, lost := r.counts(to)
	left, _ := r.counts(from)
	arrived := kept - keptBefore
	if lost != lostBefore || (command != "replay" && arrived+left != 3) || (!p.refuses && !p.drops && arrived != 3) {
		t.Errorf("%s: %d messages have arrived, %d are left, and %d are lost", to, arrived, left, lost-lostBefore)
	}
	if !p.drops {
		return
	}
	for _, dry := range []bool{true, false} {
		if notes, err := r.transfer(command, from, to, dry, true); err != nil || !strings.Contains(notes, p.note) {
			t.Errorf("%s, dry %v, with drops: want a note on %q, got %v, %s", to, dry, p.note, err, notes)
		}
	}
	if _, lost := r.counts(to); lost == lostBefore {
		t.Errorf("%s drops nothing", to)
	}
}

func TestReplayStopsAtAMaximumLengthAndGoesOn(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("old", `"stream":true`, 200)
		r.fill("jobs", `"delivery":{"maxLength":100}`, 50)
		o := ReplayOptions{Queue: "old", To: "jobs"}
		_, err := r.replay(o)
		if kept, lost := r.counts("jobs"); err == nil || kept != 100 || lost != 0 {
			t.Fatalf("the target has %d messages, and has lost %d: %v", kept, lost, err)
		}
		worker, done := r.Consumer(r.conn, "jobs", client.ConsumerOptions{}), make(chan error, 1)
		go func() {
			_, err := r.replay(o)
			done <- err
		}()
		i := 0
		for d := range r.Each(worker.Deliveries(r.Ctx)) {
			if n, _ := strconv.Atoi(string(r.Body(d))); i >= 50 && n != i-50 {
				t.Fatalf("delivery %d is the message %d", i, n)
			}
			time.Sleep(10 * time.Millisecond)
			r.Check(d.Accept(r.Ctx))
			i++
			if i == 250 {
				break
			}
		}
		r.Check(<-done)
	})
}

func TestReplayCutsNothingThatItHasNotRead(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("jobs", `"history":{"bytes":65536}`, 200)
		for _, o := range []ReplayOptions{{DryRun: true}, {}, {AllowDrops: true}} {
			o.Queue, o.To = "jobs", "jobs"
			if _, err := r.replay(o); err == nil || r.Live("jobs").In != 200 {
				t.Fatalf("%+v is not refused first: %v", o, err)
			}
		}
		_, err := r.replay(ReplayOptions{Queue: "jobs", To: "jobs", From: "20"})
		if in := r.Live("jobs").In; err != nil || in != 380 {
			t.Errorf("after a later start, the queue has had %d messages: %v", in, err)
		}
	})
}

func TestNoCommandCutsWhatANamedReaderNeeds(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("from", `"history":{"age":"24h"}`, 3)
		r.fill("to", `"history":{"bytes":800}`, 2)
		start, err := resolve(r.Ctx, r.conn, "to", wire.Start{Kind: wire.StartFirst})
		r.Check(err)
		reader := wire.ChangeReader{Queue: "to", Name: "audit", Action: wire.ReaderCreate, Cursor: start.At}
		r.Check(r.conn.ChangeReader(r.Ctx, reader))
		for _, command := range []string{"replay", "move", "redrive"} {
			_, err := r.transfer(command, "from", "to", false, false)
			if !strings.Contains(fmt.Sprint(err), "would cut history") || r.Live("to").In != 2 {
				t.Errorf("%s gave %v", command, err)
			}
		}
	})
}

func TestReplayChecksItsTargetWithoutTheAdminAPI(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 3)
		file := r.ContextFile()
		file.Admin, file.Admins = "", nil
		r.Check(file.Write(r.remote.ContextFlag))
		r.MakeQueue("dead", control.QueueSpec{})
		r.MakeExchange("unbound", control.ExchangeFanout)
		for _, field := range slices.Sorted(maps.Keys(targetPolicies)) {
			r.cross(t, "replay", field, targetPolicies[field])
		}
	})
}

func TestHeadersTakeNoRoomOfAMaximumLength(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		headers := wire.Headers{{Key: "trace", Value: strings.Repeat("a", jobBytes)}}
		for _, command := range []string{"replay", "move", "redrive"} {
			from := "for." + command
			r.fill(from, `"history":{"age":"24h"}`, 0)
			r.fill(command, `"delivery":{"maxLengthBytes":9}`, 0)
			p := r.Producer(r.conn, from, client.ProducerOptions{Want: wire.Stored(wire.Written)})
			for range 3 {
				r.Publish(p, client.Message{Bytes: []byte("job"), Headers: headers})
			}
			for _, dry := range []bool{true, false} {
				_, err := r.transfer(command, from, command, dry, false)
				r.Check(err)
			}
			if kept, lost := r.counts(command); kept != 3 || lost != 0 {
				t.Errorf("after %s, the target has %d messages, and has lost %d", command, kept, lost)
			}
		}
	})
}

func TestDryReplayNamesABodyThatIsTooLarge(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("from", `"stream":true`, 1)
		r.fill("to", `"limits":{"messageBytes":99}`, 0)
		notes, err := r.replay(ReplayOptions{Queue: "from", To: "to", DryRun: true})
		if err != nil || !strings.Contains(notes, "takes at most 99") {
			t.Errorf("got %v, %s", err, notes)
		}
	})
}

// addJobs publishes three messages of three bytes with a header.
func (r *targetRig) addJobs(queue, key, value string) {
	p := r.Producer(r.conn, queue, client.ProducerOptions{Want: wire.Stored(wire.Written)})
	for range 3 {
		r.Publish(p, client.Message{Bytes: []byte("job"), Headers: wire.Headers{{Key: key, Value: value}}})
	}
}

func TestMaximumLengthCountsBodiesInAFilledTarget(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 3)
		for _, command := range []string{"replay", "move", "redrive"} {
			for i, other := range []string{"", `,"limits":{"bytes":99999}`, `,"history":{"bytes":99999}`} {
				for _, limit := range []int{17, 18} {
					to := fmt.Sprintf("%s.%d.%d", command, i, limit)
					r.fill("for."+to, `"history":{"age":"24h"}`, 0)
					r.fill(to, fmt.Sprintf(`"delivery":{"maxLengthBytes":%d}%s`, limit, other), 0)
					r.addJobs("for."+to, "trace", "a")
					r.addJobs(to, "trace", "b")
					for _, dry := range []bool{true, false} {
						if _, err := r.transfer(command, "for."+to, to, dry, false); (err == nil) != (limit == 18) {
							t.Errorf("%s, dry %v: %v", to, dry, err)
						}
					}
					if kept, lost := r.counts(to); lost != 0 || (kept == 6) != (limit == 18) {
						t.Errorf("%s has %d messages, and has lost %d", to, kept, lost)
					}
				}
			}
		}
	})
}

func TestNotesOnGroupsAndDeadLetters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("from", `"history":{"age":"24h"}`, 0)
		r.addJobs("from", wire.HeaderGroup, "acme")
		r.fill("plain", "", 0)
		r.fill("grouped", `"delivery":{"groupConcurrency":1},"limits":{"groupMessages":2}`, 0)
		r.fill("short", `"delivery":{"maxLength":1,"deadLetterQueue":"plain"}`, 0)
		for _, command := range []string{"replay", "move", "redrive"} {
			for _, to := range []string{"plain", "grouped", "short"} {
				notes, err := r.transfer(command, "from", to, true, true)
				r.Check(err)
				for note, want := range map[string]bool{
					"no groupConcurrency":  to != "grouped",
					"fewer than 2":         to == "grouped" && command != "replay",
					"drops its own oldest": to == "short",
				} {
					if strings.Contains(notes, note) != want {
						t.Errorf("%s to %s: want %q to be %v in %s", command, to, note, want, notes)
					}
				}
			}
		}
	})
}

// A consumer takes only the messages for which it has credit at that moment. It does not make a limit of 0 safe.
func TestZeroLimitsDropMessagesBesideAConsumer(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("from", `"stream":true`, 3)
		for _, to := range []string{"ttlZero", "maxLengthZero"} {
			r.fill(to, fmt.Sprintf(`"delivery":{%q:true}`, to), 0)
			worker := r.Consumer(r.conn, to, client.ConsumerOptions{Credit: 1})
			go func() {
				for d, err := range worker.Deliveries(r.Ctx) {
					time.Sleep(10 * time.Millisecond)
					if err != nil || d.Accept(r.Ctx) != nil {
						return
					}
				}
			}()
			time.Sleep(time.Second)
			_, err := r.transfer("replay", "from", to, false, false)
			if exit.Status(err) != exit.Refused {
				t.Errorf("%s is not refused: %v", to, err)
			}
			_, err = r.transfer("replay", "from", to, false, true)
			r.Check(err)
			if _, lost := r.counts(to); lost == 0 {
				t.Errorf("%s has lost no message", to)
			}
		}
	})
}

func TestReplayReportsDropsBesideAPublisher(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("from", `"stream":true`, 3)
		r.fill("dead", "", 0)
		for to, route := range map[string]string{"deleting": "", "keeping": `,"deadLetterQueue":"dead"`} {
			// The replay waits for a consumer that holds a message. A publisher then exceeds the length by two.
			r.fill(to, fmt.Sprintf(`"delivery":{"maxLength":3%s}`, route), 3)
			worker := r.Consumer(r.conn, to, client.ConsumerOptions{Limit: 1})
			done := make(chan error, 1)
			for d := range r.Each(worker.Deliveries(r.Ctx)) {
				go func() {
					_, err := r.transfer("replay", "from", to, false, false)
					done <- err
				}()
				time.Sleep(time.Second)
				r.addJobs(to, "from", "publisher")
				time.Sleep(time.Second)
				_, err := r.conn.Purge(r.Ctx, to)
				r.Check(err)
				r.Check(d.Accept(r.Ctx))
			}
			err := <-done
			if exit.Status(err) != exit.Refused || !strings.Contains(fmt.Sprint(err), "has dropped 2 of") {
				t.Errorf("%s: %v", to, err)
			}
		}
	})
}
