package rabbitapi

import (
	"cmp"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitapi/accounts"
	"weida/internal/lists"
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

// localHosts returns the virtual hosts as this node knows them.
func (r *request) localHosts() *accounts.Store {
	if r.hostsKnown == nil {
		r.hostsKnown = accounts.DryRun(r.o.Node.Registry())
	}
	return r.hostsKnown
}

// definedHosts returns only the virtual hosts that have a definition. Its cost does not depend on the queues.
func (r *request) definedHosts() *accounts.Store {
	var reg status.Registry
	r.o.Node.ReadState(func(state *control.State) { reg.Definitions = state.Definitions() })
	return accounts.DryRun(reg)
}

// placeOf spells the host as its creation has, which may be with a slash at the start.
func (r *request) placeOf(full, declaredIn string) place {
	p := placeOf(full, declaredIn)
	if r.hostNames == nil {
		r.hostNames = r.definedHosts()
	}
	p.Host = r.hostNames.NameOf(p.prefix)
	return p
}

// checkHost refuses a change if the virtual host in the path stands for the names of another one.
func (r *request) checkHost() error {
	if err := r.catchUp(); err != nil {
		return err
	}
	return r.definedHosts().CheckHost(r.host)
}

// isMissingHost reports whether the virtual host in the path was not created, and has nothing.
func (r *request) isMissingHost() bool {
	return !r.definedHosts().Exists(r.prefix) && !accounts.DryRun(r.o.Node.Registry()).Exists(r.prefix)
}

// locate returns false if a name is outside the virtual host in the path. A name with a slash counts as one of the
// default host only if it was declared there, or if the request's own name or filter has a slash.
func (r *request) locate(full, declaredIn string) (_ place, inside bool) {
	if r.host == "" {
		return r.placeOf(full, declaredIn), true
	}
	name, inside := strings.CutPrefix(full, r.prefix)
	if r.prefix == "" && placeOf(full, declaredIn).prefix != "" {
		inside = strings.Contains(cmp.Or(r.name, r.query.Get("name")), "/")
	}
	return place{name, r.host, r.prefix}, inside && name != "" && !r.isOfOuterHost(full, declaredIn)
}

// isOfOuterHost reports whether the virtual host in the path is only the start of a name that was declared in another
// one. A host that exists shows such a name, because its AMQP clients reach it.
func (r *request) isOfOuterHost(full, declaredIn string) bool {
	return declaredIn != "" && len(placeOf(full, declaredIn).prefix) < len(r.prefix) && !r.localHosts().Exists(r.prefix)
}

// visibleHosts returns the virtual host in the path. Without one, it returns those that the caller may see. The places
// have no names.
func (r *request) visibleHosts() []place {
	if r.host != "" {
		return []place{{Host: r.host, prefix: r.prefix}}
	}
	list := lists.Map(r.localHosts().Visible(r.who), func(prefix string) place {
		return place{Host: r.localHosts().NameOf(prefix), prefix: prefix}
	})
	slices.SortFunc(list, func(a, b place) int { return strings.Compare(a.Host, b.Host) })
	return list
}

type host struct {
	accounts.Host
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
		h := host{Host: r.localHosts().Describe(p.prefix)}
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

// findHost refuses the virtual host in the path, if there is one, unless it exists and the caller may see it.
func (r *request) findHost() error {
	exists := func() bool {
		return slices.Contains(r.localHosts().Visible(r.who), r.prefix) && r.localHosts().CheckHost(r.host) == nil
	}
	if r.host == "" || exists() {
		return nil
	}
	r.hostsKnown = nil
	r.hostNames = nil
	if err := r.catchUp(); err != nil || exists() {
		return err
	}
	return notFound("virtual host", r.host)
}

// oneHost tells an admin that a virtual host is missing, so that its tools create it. For others a host needs no
// creation, and one that they may not see is empty.
func (r *request) oneHost() error {
	if r.who.IsAdmin() {
		if err := r.findHost(); err != nil {
			return err
		}
	}
	h := r.describeHosts()[0]
	if !slices.Contains(r.localHosts().Visible(r.who), r.prefix) {
		h.Host = accounts.DryRun(status.Registry{}).Describe(r.prefix)
	}
	h.Name = r.host
	return write(r, &h)
}

func (r *request) hostLimits() error {
	if err := r.findHost(); err != nil {
		return err
	}
	prefixes := lists.Map(r.visibleHosts(), func(p place) string { return p.prefix })
	return writeItems(r, r.localHosts().LimitsOfHosts(prefixes), func(l accounts.HostLimits) string { return l.Host })
}
