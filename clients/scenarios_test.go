//go:build system

package clients

import (
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/driver"
	"weida/fuzz/testbed/tier"
)

// scene is one scenario on one form.
type scene struct {
	*cluster
	t      *testing.T
	form   driver.Form
	driver *driver.Driver // the scenarios of a form share it
	queue  string
}

var scenarios = map[string]func(*scene){
	"bodies and headers":           (*scene).bodiesAndHeaders,
	"evidence and refusals":        (*scene).evidenceAndRefusals,
	"bad arguments":                (*scene).badArguments,
	"long times and large headers": (*scene).longTimesAndLargeHeaders,
	"batches":                      (*scene).batches,
	"lost answers":                 (*scene).lostAnswers,
	"refusal after a lost answer":  (*scene).refusalAfterLostAnswer,
	"key window":                   (*scene).keyWindow,
	"number of keys":               (*scene).numberOfKeys,
	"cluster without keys":         (*scene).withoutKeys,
	"nodes that are down":          (*scene).nodesDown,
	"added node":                   (*scene).addedNode,
	"silent nodes":                 (*scene).silentNodes,
	"token and certificate":        (*scene).credentials,

	"exchanges and priorities":  (*scene).exchangesAndPriorities,
	"message groups":            (*scene).messageGroups,
	"missing copies":            (*scene).missingCopies,
	"copies in doubt":           (*scene).copiesInDoubt,
	"batch past a waiting copy": (*scene).batchPastWaitingCopy,

	"verdicts":               (*scene).verdicts,
	"errors of dead letters": (*scene).errorsOfDeadLetters,
	"concurrency and batch":  (*scene).concurrencyAndBatch,
	"lease extension":        (*scene).leaseExtension,
	"lost leases":            (*scene).lostLeases,
	"closed by an operator":  (*scene).closedByOperator,
	"backoff":                (*scene).backoff,
	"lost settlements":       (*scene).lostSettlements,
	"stop during a receive":  (*scene).stopDuringReceive,
	"stop by signal":         (*scene).stopBySignal,
	"second signal":          (*scene).secondSignal,
	"deleted queue":          (*scene).deletedQueue,

	"hung handler":            (*scene).hungHandler,
	"extend limit":            (*scene).extendLimit,
	"replaced token":          (*scene).replacedToken,
	"forward proxy":           (*scene).throughForwardProxy,
	"repeat in another trace": (*scene).repeatInAnotherTrace,

	"history":       (*scene).history,
	"named readers": (*scene).namedReaders,
	"shared reader": (*scene).sharedReader,
	"lost position": (*scene).lostPosition,
	"leased name":   (*scene).leasedName,
	"left name":     (*scene).leftName,
	"new stream":    (*scene).newStream,
}

// runtimeWarning matches what Python and Node print about a misused task, promise, timer or API.
var runtimeWarning = regexp.MustCompile(
	`.*((Runtime|Deprecation|Overflow|Exceeded)Warning|never retrieved|was destroyed|Exception in).*`)

// TestScenarios runs every scenario on every form, and on the blocking form in the programs that may disturb it.
func TestScenarios(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := startCluster(t, 3)
	drivers := make(map[driver.Form]*driver.Driver)
	for _, form := range append([]driver.Form{driver.Gevent, driver.Forking}, driver.Forms...) {
		drivers[form] = c.startDriver(t, form)
	}
	t.Run("healthy", func(t *testing.T) {
		for name, scenario := range scenarios {
			for form, d := range drivers {
				t.Run(name+"/"+string(form), func(t *testing.T) {
					t.Parallel()
					queue := path.Join(string(form), strings.ReplaceAll(name, " ", "-"))
					scenario(&scene{cluster: c, t: t, form: form, driver: d, queue: queue})
				})
			}
		}
	})
	t.Run("a node is killed", func(t *testing.T) { nodeIsKilled(t, c, drivers) })
	t.Run("the leader of a history is killed", func(t *testing.T) { readersOutlastTheLeader(t, c, drivers) })
}

// startDriver starts a driver, and checks its log when the test ends.
func (c *cluster) startDriver(t *testing.T, form driver.Form) *driver.Driver {
	d := driver.Start(t, form)
	t.Cleanup(func() {
		if log := d.Log(); strings.Contains(log, c.token) || strings.Contains(log, wrongToken) {
			t.Errorf("the log of %s has a token", form)
		} else if line := runtimeWarning.FindString(log); line != "" {
			t.Errorf("the log of %s has %q", form, line)
		}
	})
	return d
}

// open returns a client of a folder or of URLs, and closes it when the scenario has passed.
func (s *scene) open(o driver.Options, target ...string) *driver.Client {
	s.t.Helper()
	c, r := s.driver.Open(target[0], o)
	if len(target) > 1 {
		c, r = s.driver.OpenURLs(target, o)
	}
	must(s.t, r.Err())
	s.t.Cleanup(func() {
		if !s.t.Failed() {
			must(s.t, c.Close().Err())
		}
	})
	return c
}

// begin creates the queue, and returns a client of the context folder.
func (s *scene) begin(spec control.QueueSpec) *driver.Client {
	s.t.Helper()
	s.create(s.t, s.queue, spec)
	return s.open(driver.Options{}, s.folder)
}

// through returns a client that knows only a new proxy.
func (s *scene) through(serve func(*exchange)) (*driver.Client, *proxy) {
	p := s.proxy(s.t, 0, serve)
	return s.open(p.options, p.url), p
}

func text(body string) driver.Message { return driver.Message{Text: body} }

// patient are the options of a publish that has to succeed, however loaded the machine is.
var patient = driver.Options{TimeoutMS: int(hang.Milliseconds())}

func (s *scene) publish(c *driver.Client, m driver.Message) driver.Result {
	s.t.Helper()
	r := c.Publish(s.queue, m, patient)
	must(s.t, r.Err())
	return r
}

// expect checks the class of an error, and a part of its code or its message.
func (s *scene) expect(r driver.Result, class, says string) {
	s.t.Helper()
	if r.Error != class || r.Code != says && !strings.Contains(r.Detail, says) {
		s.t.Errorf("got %+v, want %s with %q", r, class, says)
	}
	if strings.Contains(r.Detail, s.token) || strings.Contains(r.Detail, wrongToken) {
		s.t.Errorf("the error has a token: %s", r.Detail)
	}
}

type timing struct{ DelaySeconds, TTLSeconds float64 }

// peek returns when the queue's first messages are due, and when they expire.
func (s *scene) peek() []timing {
	var page struct{ Messages []timing }
	target := s.urls[0] + "/v1/queues/" + url.PathEscape(s.queue) + "/messages?maxBodyBytes=0"
	await(s.t, func() error { return s.get(s.t, target, &page) })
	return page.Messages
}

// expectStored checks how many messages the queue has taken in.
func (s *scene) expectStored(n uint64) {
	s.t.Helper()
	if live := s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.In >= n }); live.In != n {
		s.t.Errorf("the queue has stored %d messages, want %d", live.In, n)
	}
}
