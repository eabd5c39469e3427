package export

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/cmd/weida/internal/apply"
)

// nodeKey is the key of a connector's policy that pins it to a node.
const nodeKey = "node"

// Options change an export.
type Options struct {
	Replicas int  // of every pool, and of every queue without one; 0 keeps their own
	Tokens   bool // keep the hashes of the clients' tokens
}

// Result is the manifests of a snapshot.
type Result struct {
	specset.Set
	Notes []string // what is left out or has stopped; each is one line that is safe to print
}

type exporter struct {
	Result
	o        Options
	from     *Snapshot
	exported map[resourceID]bool
}

type resourceID struct {
	kind control.Kind
	name string
}

// Portable returns the resources without what belongs to their cluster. Whatever depends on a client's permissions
// keeps that client's name, so it works in another cluster only if it works in this one.
func (s *Snapshot) Portable(o Options) *Result {
	x := &exporter{o: o, from: s, exported: make(map[resourceID]bool)}
	if s.Role == control.ClientRole {
		x.Notes = append(x.Notes, "your key sees only a part: no clients, no connectors, and only the queues, exchanges "+
			"and bindings that its permissions cover; other clients' bindings pass to whoever applies them")
	}
	x.clients()
	x.pools()
	x.queues()
	x.exchanges()
	x.queueDefaults()
	x.connectors()
	x.Others = make(map[control.Kind][]specset.Resource[json.RawMessage])
	for _, k := range kinds.Applied {
		for _, it := range s.Others[k.Kind] {
			x.Others[k.Kind] = append(x.Others[k.Kind], resource(x, k.Kind, it, it.Spec))
		}
	}
	return &x.Result
}

func (x *exporter) note(kind control.Kind, name, format string, args ...any) {
	x.Notes = append(x.Notes, wording.Resource(kind, name)+": "+wording.Printable(fmt.Sprintf(format, args...)))
}

// resource returns an item as a manifest, and records that.
func resource[From, To any](x *exporter, kind control.Kind, it Item[From], spec To) specset.Resource[To] {
	x.exported[resourceID{kind, it.Name}] = true
	if it.SetBy != "" && !x.exported[resourceID{control.KindClient, it.SetBy}] {
		x.note(kind, it.Name, "it passes messages on only where the client %s exists, and the export lacks that", it.SetBy)
	}
	return specset.Resource[To]{Name: it.Name, SetBy: it.SetBy, Spec: spec}
}

func (x *exporter) clients() {
	for _, c := range x.from.Clients {
		if len(c.Spec.Tokens) > 0 && !x.o.Tokens {
			x.note(control.KindClient, c.Name, "its tokens are left out: %s; --tokens keeps them",
				wording.TokenNames(c.Spec.Tokens))
			c.Spec.Tokens = nil
		}
		if len(c.Spec.Passwords) > 0 && !x.o.Tokens {
			x.note(control.KindClient, c.Name, "its password is left out; --tokens keeps it")
			c.Spec.Passwords = nil
		}
		x.Clients = append(x.Clients, resource(x, control.KindClient, c, c.Spec))
	}
}

// portableReplicas returns the replicas of a queue or a pool in the export. It notes the placement, which is left out.
func portableReplicas[Spec any](x *exporter, kind control.Kind, it Item[Spec], own int, p control.PlacementSpec) int {
	if len(p.Nodes) > 0 || p.PreferredLeader != "" {
		x.note(kind, it.Name, "spec.placement is left out, because it names nodes")
	}
	if it.WantsReplicas {
		own = 0
	}
	return cmp.Or(x.o.Replicas, own)
}

func (x *exporter) pools() {
	for _, p := range x.from.Pools {
		if p.Deleting {
			x.note(control.KindPool, p.Name, "left out, because it is being deleted")
			continue
		}
		spec := control.PoolSpec{Durability: p.Spec.Durability}
		spec.Replicas = portableReplicas(x, control.KindPool, p, p.Spec.Replicas, p.Spec.Placement)
		x.Pools = append(x.Pools, resource(x, control.KindPool, p, spec))
	}
}

func (x *exporter) queues() {
	var defaulted uint64
	lacking := make(map[string]bool) // the pools that have a note
	for _, q := range x.from.Queues {
		switch {
		case q.Spec.IsExclusive():
			x.note(control.KindQueue, q.Name, "left out, because it is exclusive to a connection")
			continue
		case q.Deleting:
			x.note(control.KindQueue, q.Name, "left out, because it is being deleted")
			continue
		case q.Spec.Pool == "":
			q.Spec.Replicas = portableReplicas(x, control.KindQueue, q, q.Spec.Replicas, q.Spec.Placement)
			q.Spec.Placement = control.PlacementSpec{}
		default: // it takes both from its pool
			q.Spec.Replicas = 0
			q.Spec.Durability = ""
			if !x.exported[resourceID{control.KindPool, q.Spec.Pool}] && !lacking[q.Spec.Pool] {
				lacking[q.Spec.Pool] = true
				x.note(control.KindPool, q.Spec.Pool, "the export lacks it, so its queues apply only where it exists")
			}
		}
		x.Queues = append(x.Queues, resource(x, control.KindQueue, q, q.Spec))
		if q.Defaulted {
			defaulted++
		}
	}
	if defaulted > 0 {
		x.Notes = append(x.Notes, wording.Amount(defaulted, "queue")+": values from queue defaults are written out, so "+
			"apply-defaults does not change them in another cluster")
	}
}

func (x *exporter) queueDefaults() {
	for _, d := range x.from.QueueDefaults {
		if v := &d.Spec.Queue; v.Replicas != 0 {
			v.Replicas = cmp.Or(x.o.Replicas, v.Replicas)
		}
		x.QueueDefaults = append(x.QueueDefaults, resource(x, control.KindQueueDefaults, d, d.Spec))
	}
}

func (x *exporter) exchanges() {
	for _, e := range x.from.Exchanges {
		x.Exchanges = append(x.Exchanges, resource(x, control.KindExchange, e, specset.NewExchangeSpec(e.Spec, nil)))
	}
	for i := range x.Exchanges {
		spec := &x.Exchanges[i].Spec
		spec.Bindings = x.bindings(x.Exchanges[i].Name)
		spec.KeepOtherBindings = len(spec.Bindings) > 0 // applications may have bound their queues since
	}
}

func (x *exporter) bindings(source string) (kept []control.Binding) {
	var untargeted uint64
	for _, b := range x.from.Bindings[source] {
		kind, name := apply.TargetOf(b.Binding)
		which := fmt.Sprintf("its binding to %s with the key %s", wording.Resource(kind, name), wording.Word(b.Key))
		switch {
		case !x.exported[resourceID{kind, name}]:
			untargeted++
			continue
		case !b.Routes && len(b.CreatedBy) == 0: // an apply would start it
			x.note(control.KindExchange, source, "%s is left out, because it is stopped and you do not see its creators",
				which)
			continue
		case !b.Routes:
			x.note(control.KindExchange, source, "%s is stopped, and stays so until a client in its createdBy has the "+
				"permissions", which)
		}
		kept = append(kept, b.Binding)
	}
	if untargeted > 0 {
		x.note(control.KindExchange, source, "left out with the target: %s", wording.Amount(untargeted, "binding"))
	}
	return kept
}

func (x *exporter) connectors() {
	for _, c := range x.from.Connectors {
		target := resourceID{control.KindQueue, c.Spec.Queue}
		if c.Spec.Exchange != "" {
			target = resourceID{control.KindExchange, c.Spec.Exchange}
		}
		switch {
		case c.Deleting:
			x.note(control.KindConnector, c.Name, "left out, because it is being deleted")
		case x.from.Role != control.AdminRole:
			x.note(control.KindConnector, c.Name, "left out, because only an admin sees its policy")
		case !x.exported[target]:
			x.note(control.KindConnector, c.Name, "left out, because the export lacks %s",
				wording.Resource(target.kind, target.name))
		default:
			if c.Spec.Policy = maps.Clone(c.Spec.Policy); c.Spec.Policy[nodeKey] != "" {
				x.note(control.KindConnector, c.Name, "policy.node is left out, so it can run on any node")
				delete(c.Spec.Policy, nodeKey)
			}
			x.Connectors = append(x.Connectors, resource(x, control.KindConnector, c, c.Spec))
		}
	}
	if len(x.Connectors) > 0 {
		x.Notes = append(x.Notes, "connectors: their positions, files and credentials are left out; each starts when it "+
			"is applied")
	}
}
