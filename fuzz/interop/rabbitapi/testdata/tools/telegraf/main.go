// Command telegraf runs Telegraf's input for RabbitMQ once, and prints its metrics with Telegraf's serializer for
// Prometheus. Its arguments are the URL, the user, the password and the file of the authority.
package main

import (
	"log"
	"os"
	"sync"
	"time"

	"github.com/influxdata/telegraf"
	"github.com/influxdata/telegraf/config"
	"github.com/influxdata/telegraf/logger"
	"github.com/influxdata/telegraf/metric"
	"github.com/influxdata/telegraf/plugins/inputs"
	"github.com/influxdata/telegraf/plugins/inputs/rabbitmq"
	"github.com/influxdata/telegraf/plugins/serializers/prometheus"
)

// collector has the methods of an accumulator that the input calls.
type collector struct {
	telegraf.Accumulator
	mu      sync.Mutex
	metrics []telegraf.Metric
}

func (c *collector) AddFields(name string, fields map[string]any, tags map[string]string, _ ...time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(tags, "url") // it differs in each run
	c.metrics = append(c.metrics, metric.New(name, tags, fields, time.Now()))
}

func (*collector) AddError(err error) { must(err) }

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	input := inputs.Inputs["rabbitmq"]().(*rabbitmq.RabbitMQ)
	input.URL, input.TLSCA, input.Log = os.Args[1], os.Args[4], logger.New("inputs", "rabbitmq", "")
	input.Username, input.Password = config.NewSecret([]byte(os.Args[2])), config.NewSecret([]byte(os.Args[3]))
	input.MetricExclude = []string{"federation"} // as for a RabbitMQ without that plugin
	var c collector
	must(input.Init())
	must(input.Gather(&c))
	var serializer prometheus.Serializer
	must(serializer.Init())
	text, err := serializer.SerializeBatch(c.metrics)
	must(err)
	_, err = os.Stdout.Write(text)
	must(err)
}
