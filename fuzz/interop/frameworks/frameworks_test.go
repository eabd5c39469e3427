//go:build system

package frameworks

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
)

// hang detects a hung step. It is not a performance limit.
const hang = 3 * time.Minute

// steppedApplication prints "ok STEP" or "FAIL STEP: REASON" for each step, and exits with 0 if none has failed.
type steppedApplication struct {
	name    string
	steps   int
	command command
}

var applications = []steppedApplication{
	{"aio-pika", 6, python("app_aio_pika.py")},
	{"celery-flower", 6, python("app_celery.py", "MODE=flower")},
	{"celery-quorum", 4, python("app_celery.py", "MODE=quorum")},
	{"dramatiq", 6, python("app_dramatiq.py")},
	{"faststream", 6, python("app_faststream.py")},
	{"nameko", 6, python("app_nameko.py")},
	{"oslo", 4, python("app_oslo.py")},
	{"taskiq", 3, python("app_taskiq.py")},
	{"moleculer", 6, node("app_moleculer.js")},
	{"nest", 5, node("app_nest.js")},
	{"rascal", 5, node("app_rascal.js")},
	{"camel", 5, java("camel", "CamelApp")},
	{"spring-boot", 5, java("spring", "BootApp")},
	{"spring-stream", 6, java("spring", "StreamApp")},
	{"spring-transacted", 2, java("spring", "TransactedApp")},
	{"perftest", 5, perfTest("perftest.sh")},
	{"watermill", 4, watermill("steps")},
	{"bunny", 3, script("ruby", "ruby/app_bunny.rb")},
	{"php-amqplib", 3, script("php", "php/app_amqplib.php")},
	{"symfony", 6, script("php", "php/app_symfony.php")},
	{"amqp-tools", 5, script("bash", "shell/amqp_tools.sh")},
}

func TestWeida(t *testing.T) {
	tier.Long(t)
	checkFrameworks(t, startWeida)
}

// TestDelayedExchanges has no counterpart for RabbitMQ, whose packages lack the plugin.
func TestDelayedExchanges(t *testing.T) {
	tier.Long(t)
	checkSteps(t, startWeida(t)[0].url, []steppedApplication{
		{"spring", 4, java("spring", "DelayedApp")},
		{"taskiq", 2, python("delayed_taskiq.py")},
		{"faststream", 2, python("delayed_faststream.py")},
	})
}

func TestRabbitMQ(t *testing.T) {
	tier.Long(t)
	checkFrameworks(t, startRabbitMQ)
}

const streamsTest = "streams"

func checkFrameworks(t *testing.T, start func(*testing.T) []server) {
	t.Run("steps", func(t *testing.T) { checkSteps(t, start(t)[0].url, applications) })
	t.Run("restarts", func(t *testing.T) { checkRestarts(t, start(t), reconnecting...) })
	t.Run(streamsTest, func(t *testing.T) {
		servers := start(t)
		for _, a := range streaming {
			t.Run(a.name, func(t *testing.T) { checkRestarts(t, servers, a) })
		}
	})
}

var (
	passedStep = regexp.MustCompile(`(?m)^ok `)
	failedStep = regexp.MustCompile(`(?m)^FAIL .*`)
)

// checkSteps runs one application after the other, because some of them use the same queues.
func checkSteps(t *testing.T, url string, list []steppedApplication) {
	for _, a := range list {
		t.Run(a.name, func(t *testing.T) {
			p := launch(t, a.command, url)
			p.logOnFailure(t)
			select {
			case <-p.exited:
			case <-bounded(t).Done():
				t.Fatal("the application hangs")
			}
			out := p.read(t, "stdout")
			if passed := len(passedStep.FindAllString(out, -1)); p.err != nil || passed != a.steps {
				t.Errorf("%d of %d steps passed, exit: %v\n%s", passed, a.steps, p.err,
					strings.Join(failedStep.FindAllString(out, -1), "\n"))
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bounded returns a context that ends if a step hangs.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	t.Cleanup(cancel)
	return ctx
}
