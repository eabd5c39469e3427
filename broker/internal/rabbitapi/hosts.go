package rabbitapi

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"weida/broker/internal/httpapi"
)

// defaultHost has no prefix.
const defaultHost = "/"

// place is a name of the registry as RabbitMQ's clients see it.
type place struct {
	Name string `json:"name"`
	Host string `json:"vhost"`

	prefix string // of the host
}

func (p place) name() string { return p.Name }

// placeOf returns the place of a name that was declared in a virtual host. If that is not known, declaredIn is "", and
// the part of the name before its first slash counts as the host.
func placeOf(full, declaredIn string) place {
	if declaredIn == defaultHost {
		return place{full, defaultHost, ""}
	}
	if name, found := strings.CutPrefix(full, declaredIn+"/"); found && declaredIn != "" {
		return place{name, declaredIn, full[:len(declaredIn)+1]}
	}
	if host, name, found := strings.Cut(full, "/"); found && host != "" && name != "" {
		return place{name, host, full[:len(host)+1]}
	}
	return place{full, defaultHost, ""}
}

// locate returns false if a name is outside the virtual host in the path. A name with a slash counts as one of the
// default host only if it was declared there, or if the request's own name or filter has a slash.
func (r *request) locate(full, declaredIn string) (_ place, inside bool) {
	if r.host == "" {
		return placeOf(full, declaredIn), true
	}
	name, inside := strings.CutPrefix(full, r.prefix)
	if r.prefix == "" && placeOf(full, declaredIn).prefix != "" {
		inside = strings.Contains(cmp.Or(r.name, r.query.Get("name")), "/")
	}
	return place{name, r.host, r.prefix}, inside && name != ""
}

// visibleHosts returns the virtual host in the path. Without one, it returns the default host and those in which the
// caller sees a queue or an exchange. The places have no names.
func (r *request) visibleHosts() []place {
	if r.host != "" {
		return []place{{Host: r.host, prefix: r.prefix}}
	}
	prefixes := map[string]string{defaultHost: ""}
	for _, q := range r.visibleQueues() {
		prefixes[q.Host] = q.prefix
	}
	for _, e := range r.o.Node.Registry().Exchanges {
		if p := placeOf(e.Metadata.Name, e.Spec.VirtualHost); httpapi.MaySeeExchange(r.who, e.Metadata.Name) {
			prefixes[p.Host] = p.prefix
		}
	}
	var list []place
	for _, host := range slices.Sorted(maps.Keys(prefixes)) {
		list = append(list, place{Host: host, prefix: prefixes[host]})
	}
	return list
}

type host struct {
	Name        string   `json:"name"`
	Description string   `json:"description"`
	Tags        []string `json:"tags"`
	Tracing     bool     `json:"tracing"`
	*depth
	Traffic *traffic `json:"message_stats,omitzero"`
}

// passedByHost adds up the queues that the caller may see, and such queues that were deleted. It follows their read.
func (r *request) passedByHost() map[string]passed {
	return r.meter.tally.byHost(r.who.SeesStatus(), func(name, declaredIn string) (string, bool) {
		p, inside := r.locate(name, declaredIn)
		return p.Host, inside && httpapi.MaySee(r.who, name)
	})
}

func (r *request) describeHosts() (list []host) {
	queues := r.visibleQueues()
	loads := make(map[string]load)
	for i, reading := range r.read(queues, false) {
		l := loads[queues[i].Host]
		l.add(reading)
		loads[queues[i].Host] = l
	}
	sums := r.passedByHost()
	for _, p := range r.visibleHosts() {
		h := host{Name: p.Host}
		if l := loads[p.Host]; !l.partial {
			l.traffic.count(sums[p.Host])
			h.depth, h.Traffic = &l.depth, &l.traffic
		}
		list = append(list, h)
	}
	return list
}

func (r *request) hosts() error {
	return writeItems(r, r.describeHosts(), func(h host) string { return h.Name })
}

// oneHost answers for any name, because a virtual host needs no creation.
func (r *request) oneHost() error { return write(r, &r.describeHosts()[0]) }
