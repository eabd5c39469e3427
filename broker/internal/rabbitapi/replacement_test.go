package rabbitapi_test

import (
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/definitions"
)

func TestLaterQueueKeepsAPolicyForQuorumQueues(t *testing.T) {
	run(t, 1, func(r rig) {
		edits := []string{
			`{"policies"`, `{"vhosts":[{"name":"/","default_queue_type":"quorum"}],"policies"`,
			`"max-length":5`, `"max-length":5,"delivery-limit":2`,
		}
		r.applyImport(recording, edits...)
		app := r.connect("root", "/")
		app.fill("q.classic", 0, nil)
		r.unchanged(func() { r.postImported(400, "would lose its dead-letter route", edits...) })
		r.do("DELETE queues/%2F/q.classic", `PUT vhosts/%2F {"default_queue_type":"quorum"}`)
		app.fill("q.later", 0, nil)
		before := r.queueNamed("q.later").Spec.Delivery
		r.postImported(204, "", edits...)
		r.wantDelivery("q.later", before)
		if before.MaxAttempts == 0 || before.DeadLetterExchange != "x" {
			t.Errorf("the queue has %+v", before)
		}
	})
}

func TestReplacementChangesNoWinnerOfATie(t *testing.T) {
	for resource, pattern := range map[string]string{"q.later": "^q.later", "e": "^e"} {
		t.Run(resource, func(t *testing.T) {
			run(t, 1, func(r rig) {
				edits := []string{`"x"}}],`, `"x"}},{"vhost":"/","name":"a","pattern":"` + pattern +
					`","definition":{"dead-letter-exchange":"y","alternate-exchange":"y"}}],`}
				r.applyImport(recording, edits...)
				r.connect("root", "/").fill("q.later", 0, nil)
				r.unchanged(func() {
					r.postImported(400, resource+" cannot change", edits...)
					r.postImported(400, "same priority", edits...)
				})
			})
		})
	}
}

func TestReplacementLosesNoMessage(t *testing.T) {
	run(t, 1, func(r rig) {
		dropsHead := []string{`"reject-publish"`, `"drop-head"`}
		r.applyImport(recording, dropsHead...)
		app := r.connect("root", "/")
		app.fill("q.later", 6, amqp091.Table{"x-max-length": 1000})
		r.unchanged(func() {
			r.postImported(400, "more messages than its new maximum length", dropsHead...)
			r.postImported(400, "would lose its alternate exchange", `,"alternate-exchange":"x"`, "")
			r.postImported(400, "would lose its dead-letter route", `"dead-letter-exchange":"x",`, "")
		})
		held := app.hold("q.later", 6)
		r.postImported(400, "more messages than its new maximum length", dropsHead...)
		r.Check(held[0].Ack(false))
		r.awaitAnswer("queues/%2F/q.later", `"messages":5`)
		r.postImported(204, "", dropsHead...)
	})
}

func TestReplacementCanRunTwiceAtOnce(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyImport(recording)
		var requests sync.WaitGroup
		for range 3 {
			requests.Go(func() { r.postImported(204, "") })
		}
		requests.Wait()
		r.do("DELETE policies/%2F/p")
		r.wantDelivery("q", control.DeliveryPolicy{})
	})
}

func TestRestoreBringsImportedResourcesUnderStoredPolicies(t *testing.T) {
	run(t, 1, func(r rig) {
		set, err := definitions.Convert([]byte(importedFile), definitions.Options{Declared: true, Replicas: 1})
		r.Check(err)
		mark := set.Others[control.KindDefinition][0]
		r.applyManifest(control.KindDefinition, mark.Name, mark.Spec)
		restored := []*adminclient.Manifest{
			adminclient.NewManifest(control.KindQueue, "q", set.Queues[0].Spec),
			adminclient.NewManifest(control.KindExchange, "e", set.Exchanges[0].Spec.Own()),
			adminclient.NewManifest(control.KindQueueDefaults, "p", set.QueueDefaults[0].Spec),
		}
		r.do(`PUT policies/%2F/other {"pattern":"^other","definition":{"max-length":1}}`)
		for _, m := range restored {
			_, err := r.Admin(0).Create(r.Ctx, m, adminclient.ChangeOptions{})
			if err == nil || !strings.Contains(err.Error(), `first store the policy "p"`) {
				t.Errorf("%s gets %v", m.Name, err)
			}
		}
		r.putPolicy("p", `{"alternate-exchange":"y","max-length":50}`)
		for _, m := range restored {
			_, err := r.Admin(0).Create(r.Ctx, m, adminclient.ChangeOptions{})
			r.Check(err)
		}
		r.wantDelivery("q", control.DeliveryPolicy{MaxLength: 50})
		r.awaitAnswer("exchanges/%2F/e", `"policy":"p"`)
		r.awaitStatus("POST the definitions again")
	})
}
