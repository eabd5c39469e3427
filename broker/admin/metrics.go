package admin

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
)

// scrapesMax limits the concurrent scrapes of each kind.
const scrapesMax = 4

// metrics serves scrapes from private Prometheus registries.
type metrics struct {
	byDefault, withQueues, queuesAlone http.Handler
}

func newMetrics(o *observer, changes *changeLimits, turnedAway func() uint64, options Options) metrics {
	sums, each := prometheus.NewRegistry(), prometheus.NewRegistry()
	sums.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		newScrape(sumFamilies, sumsOf(o, changes, turnedAway, options)))
	each.MustRegister(newScrape(queueFamilies, eachOf(o.node, o.ops)))
	// A metric that fails must not hide the others.
	how := promhttp.HandlerOpts{
		ErrorHandling: promhttp.ContinueOnError, ErrorLog: scrapeLog{options.Log}, MaxRequestsInFlight: scrapesMax,
	}
	return metrics{
		byDefault:   promhttp.HandlerFor(sums, how),
		withQueues:  promhttp.HandlerFor(prometheus.Gatherers{sums, each}, how),
		queuesAlone: promhttp.HandlerFor(each, how),
	}
}

// scrapeLog logs the errors of a scrape.
type scrapeLog struct{ log *slog.Logger }

// Println implements promhttp.Logger.
func (l scrapeLog) Println(v ...any) {
	for _, x := range v {
		if err, ok := x.(error); ok {
			l.log.Warn("admin scrape", "err", err)
		}
	}
}

func (m *metrics) sums(w http.ResponseWriter, c *httpapi.Call) error {
	each, err := c.Flag("queues")
	if err != nil {
		return err
	}
	if each {
		m.withQueues.ServeHTTP(w, c.Request)
	} else {
		m.byDefault.ServeHTTP(w, c.Request)
	}
	return nil
}

func (m *metrics) queues(w http.ResponseWriter, c *httpapi.Call) error {
	m.queuesAlone.ServeHTTP(w, c.Request)
	return nil
}

// scrape is a collector that asks the node when it is scraped.
type scrape struct {
	families map[string]family
	collect  func(emit)
}

type family struct {
	metric
	desc *prometheus.Desc
}

// emit sends series to the collector.
type emit struct {
	families map[string]family
	to       chan<- prometheus.Metric
}

func newScrape(list []metric, collect func(emit)) *scrape {
	s := &scrape{families: make(map[string]family, len(list)), collect: collect}
	for _, m := range list {
		s.families[m.name] = family{m, prometheus.NewDesc(m.name, m.help, m.labels, nil)}
	}
	return s
}

// Describe implements prometheus.Collector.
func (s *scrape) Describe(to chan<- *prometheus.Desc) {
	for _, f := range s.families {
		to <- f.desc
	}
}

// Collect implements prometheus.Collector.
func (s *scrape) Collect(to chan<- prometheus.Metric) { s.collect(emit{s.families, to}) }

func (e emit) family(name string) family {
	f, ok := e.families[name]
	if !ok {
		panic("bug: admin: metric " + name + " is not in the catalogue")
	}
	return f
}

// put sends one series. Labels are given in the order of the catalogue.
func (e emit) put(name string, value float64, labels ...string) {
	f := e.family(name)
	for i, l := range labels {
		labels[i] = strings.ToValidUTF8(l, "\uFFFD")
	}
	m, err := prometheus.NewConstMetric(f.desc, f.kind, value, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(f.desc, err)
	}
	e.to <- m
}

func (e emit) count(name string, value uint64, labels ...string) {
	e.put(name, float64(value), labels...)
}

// flag sends 1 for true and 0 for false.
func (e emit) flag(name string, set bool, labels ...string) {
	var value float64
	if set {
		value = 1
	}
	e.put(name, value, labels...)
}

// each sends one series for each name of a map.
func (e emit) each(name string, values map[string]uint64) {
	for label, v := range values {
		e.count(name, v, label)
	}
}

func (e emit) histogram(name string, h status.Histogram, labels ...string) {
	f := e.family(name)
	if len(h.Counts) != len(h.Bounds) {
		e.to <- prometheus.NewInvalidMetric(f.desc, fmt.Errorf("admin: %s: %d bounds, %d counts", name, len(h.Bounds),
			len(h.Counts)))
		return
	}
	buckets := make(map[float64]uint64, len(h.Bounds))
	for i, b := range h.Bounds {
		buckets[b] = h.Counts[i]
	}
	m, err := prometheus.NewConstHistogram(f.desc, h.Count, h.Sum, buckets, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(f.desc, err)
	}
	e.to <- m
}
