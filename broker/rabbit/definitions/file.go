package definitions

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"weida/broker/control"
	"weida/internal/lists"
	"weida/internal/text/input/document"
)

// Limits of a definitions file.
const (
	FileMax   = 64 << 20 // bytes
	valuesMax = 4_000_000
)

// file is a definitions file. Its values have the right types, apart from arguments and the definitions of policies.
type file struct {
	version          string // of RabbitMQ; may be empty
	hosts            []virtualHost
	users            []user
	permissions      []permission
	topicPermissions []topicPermission
	policies         []policy
	parameters       []parameter
	queues           []queue
	exchanges        []exchange
	bindings         []binding
	unknownSections  []string
	ofOneHost        bool // it is the export of a single virtual host, so RabbitMQ may have others
	hostIsGuessed    bool // and nothing names that host
}

type virtualHost struct {
	name, defaultQueueType string
	description            string
	tags                   []string
	limits                 limits
}

// limits are the limits of a user or a virtual host, by RabbitMQ's names. One that is negative there is left out.
type limits map[string]uint64

// forbids reports whether a limit is 0, which allows nothing.
func (l limits) forbids(name string) bool {
	most, limited := l[name]
	return limited && most == 0
}

type user struct {
	name   string
	tags   []string
	limits limits
	secret Secret
	listed bool // the section users has it, and not only a permission
}

type permission struct{ user, host, configure, write, read string }

type topicPermission struct{ user, host, exchange, write, read string }

type policy struct {
	host, name, pattern, applyTo string
	priority                     float64
	operator                     bool
	definition                   document.Value
}

// The names of RabbitMQ's limits, and the component of the parameter that has those of a virtual host.
const (
	maxConnections = "max-connections"
	maxChannels    = "max-channels"
	maxQueues      = "max-queues"
	hostLimits     = "vhost-limits"
)

// parameter is a runtime parameter that is no policy. A global one has no host and no component.
type parameter struct {
	host, component, name string
	limits                limits // of the component vhost-limits
}

type queue struct {
	host, name, queueType          string // queueType may be empty
	durable, autoDelete, exclusive bool
	arguments                      document.Value
}

type exchange struct {
	host, name, exchangeType      string
	durable, autoDelete, internal bool
	arguments                     document.Value
}

type binding struct {
	host, source, destination, key string
	toExchange                     bool
	arguments                      document.Value
}

// descriptiveKeys are the keys of a file that define nothing.
var descriptiveKeys = []string{
	"rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format",
	"original_cluster_name", "original_vhost_name", "explanation", "description", "metadata", "limits", "tags",
}

// reader builds a file. It keeps the first error.
type reader struct {
	file
	host string // of the entries that name none
	err  error
}

// parse reads a file. host is the virtual host of the entries that name none, or "" for the file's own.
func parse(text []byte, host string) (*file, error) {
	root, err := document.ReadJSON(text, valuesMax)
	if err != nil {
		return nil, err
	}
	r := &reader{host: cmp.Or(host, root.Field("original_vhost_name").Text())}
	r.version = cmp.Or(root.Field("rabbitmq_version").Text(), root.Field("rabbit_version").Text())
	if !r.readSections(root) {
		return nil, root.Errorf("these are not RabbitMQ's definitions, which are an object with lists such as queues " +
			"and exchanges; `rabbitmqctl export_definitions FILE` writes them")
	}
	if r.ofOneHost {
		r.hosts = append(r.hosts, r.virtualHost(cmp.Or(r.host, "/"), root))
		r.hostIsGuessed = r.host == ""
	} else if host != "" {
		r.fail(errors.New("--vhost is for the export of a single virtual host, and this file's entries name their own"))
	}
	return &r.file, r.err
}

// readSections reports whether the file has a section that is known.
func (r *reader) readSections(root document.Value) bool {
	sections := map[string]func(document.Value){
		"vhosts": r.readHost, "users": r.readUser, "permissions": r.readPermission,
		"topic_permissions": r.readTopicPermission, "parameters": r.readParameter,
		"global_parameters": r.readGlobalParameter, "queues": r.readQueue, "exchanges": r.readExchange,
		"bindings": r.readBinding, "policies": func(v document.Value) { r.readPolicy(v, v, false) },
	}
	for _, key := range root.Keys() {
		if read := sections[key]; read != nil {
			r.each(root.Field(key), read)
		} else if !slices.Contains(descriptiveKeys, key) {
			r.unknownSections = append(r.unknownSections, key)
		}
	}
	return slices.ContainsFunc(root.Keys(), func(key string) bool { return sections[key] != nil })
}

func (r *reader) fail(err error) { r.err = cmp.Or(r.err, err) }

func (r *reader) each(list document.Value, read func(document.Value)) {
	if !list.IsNull() && list.Kind() != document.List {
		r.fail(list.Expected("a list"))
	}
	for _, entry := range list.Items() {
		if entry.Kind() != document.Object {
			r.fail(entry.Expected("an object"))
		}
		if r.err != nil {
			return
		}
		read(entry)
	}
}

func (r *reader) text(v document.Value) string {
	if v.Kind() != document.String {
		r.fail(v.Expected("a string"))
	}
	return v.Text()
}

func (r *reader) textOr(v document.Value, absent string) string {
	if v.IsNull() {
		return absent
	}
	return r.text(v)
}

func (r *reader) oneOf(v document.Value, absent string, allowed ...string) string {
	text := r.textOr(v, absent)
	if !slices.Contains(allowed, text) {
		r.fail(v.Expected("one of " + strings.Join(allowed, ", ")))
	}
	return text
}

// flag also takes "true" and "false", as RabbitMQ does.
func (r *reader) flag(v document.Value, absent bool) bool {
	if v.IsNull() {
		return absent
	}
	if v.Text() != "true" && v.Text() != "false" {
		r.fail(v.Expected("true or false"))
	}
	return v.Text() == "true"
}

// table also takes [], which old versions write for an empty one.
func (r *reader) table(v document.Value) document.Value {
	if k := v.Kind(); k != document.Object && k != document.Null && (k != document.List || len(v.Items()) > 0) {
		r.fail(v.Expected("an object"))
	}
	return v
}

func (r *reader) hostOf(entry document.Value) string {
	v := entry.Field("vhost")
	r.ofOneHost = r.ofOneHost || v.IsNull()
	return r.textOr(v, cmp.Or(r.host, "/"))
}

func (r *reader) virtualHost(name string, v document.Value) virtualHost {
	queueType := cmp.Or(v.Field("default_queue_type").Text(), v.Field("metadata").Field("default_queue_type").Text())
	description := cmp.Or(v.Field("description").Text(), v.Field("metadata").Field("description").Text())
	tags := lists.Map(v.Field("metadata").Field("tags").Items(), document.Value.Text)
	return virtualHost{name, queueType, description, tags, r.limits(v.Field("limits"))}
}

// limits takes an object, or a list of objects or of pairs.
func (r *reader) limits(v document.Value) limits {
	all := make(limits)
	read := func(name string, value document.Value) {
		n, err := strconv.ParseInt(value.Text(), 10, 64)
		if err != nil {
			r.fail(value.Expected("a whole number"))
		} else if n >= 0 {
			all[name] = uint64(n)
		}
	}
	for _, part := range append(v.Items(), v) {
		if pair := part.Items(); len(pair) == 2 && pair[0].Kind() == document.String {
			read(pair[0].Text(), pair[1])
		}
		for _, name := range part.Keys() {
			read(name, part.Field(name))
		}
	}
	return all
}

func (r *reader) readHost(v document.Value) {
	r.hosts = append(r.hosts, r.virtualHost(r.text(v.Field("name")), v))
}

func (r *reader) readUser(v document.Value) {
	// Before RabbitMQ 3.9, the tags are one string.
	tags := strings.FieldsFunc(v.Field("tags").Text(), func(c rune) bool { return c == ',' || c == ' ' })
	for _, tag := range v.Field("tags").Items() {
		if tag.Text() != "" {
			tags = append(tags, tag.Text())
		}
	}
	s := Secret{
		Hash: v.Field("password_hash").Text(), Algorithm: v.Field("hashing_algorithm").Text(),
		Plain: v.Field("password").Text(), hasHashField: !v.Field("password_hash").IsNull(),
	}
	r.users = append(r.users, user{
		name: r.text(v.Field("name")), tags: tags, limits: r.limits(v.Field("limits")), secret: s, listed: true,
	})
}

func (r *reader) readPermission(v document.Value) {
	r.permissions = append(r.permissions, permission{
		r.text(v.Field("user")), r.hostOf(v),
		r.text(v.Field("configure")), r.text(v.Field("write")), r.text(v.Field("read")),
	})
}

func (r *reader) readTopicPermission(v document.Value) {
	r.topicPermissions = append(r.topicPermissions, topicPermission{
		r.text(v.Field("user")), r.hostOf(v), r.text(v.Field("exchange")), r.text(v.Field("write")), r.text(v.Field("read")),
	})
}

// readPolicy takes the name and the host from entry, and the rest from v.
func (r *reader) readPolicy(entry, v document.Value, operator bool) {
	host, name := r.hostOf(entry), r.text(entry.Field("name"))
	p := r.policyOf(v, operator)
	p.host = host
	p.name = name
	r.policies = append(r.policies, p)
}

// policyOf returns a policy without its host and its name.
func (r *reader) policyOf(v document.Value, operator bool) policy {
	p := policy{
		pattern: r.text(v.Field("pattern")), operator: operator,
		applyTo:    r.oneOf(v.Field("apply-to"), "all", control.PolicyTargets...),
		definition: r.table(v.Field("definition")),
	}
	if priority := v.Field("priority"); !priority.IsNull() {
		var err error
		p.priority, err = strconv.ParseFloat(priority.Text(), 64)
		if err != nil || p.priority != math.Trunc(p.priority) || math.Abs(p.priority) > 1<<53 {
			r.fail(priority.Expected("a whole number"))
		}
	}
	return p
}

func (r *reader) readParameter(v document.Value) {
	switch component := r.text(v.Field("component")); component {
	case "policy", "operator_policy":
		r.readPolicy(v, r.table(v.Field("value")), component == "operator_policy")
	default:
		p := parameter{host: r.hostOf(v), component: component, name: r.text(v.Field("name"))}
		if component == hostLimits {
			p.limits = r.limits(v.Field("value"))
		}
		r.parameters = append(r.parameters, p)
	}
}

func (r *reader) readGlobalParameter(v document.Value) {
	name := r.text(v.Field("name"))
	if !slices.Contains([]string{"cluster_name", "cluster_tags", "internal_cluster_id", "imported_definition_hash_value"},
		name) {
		r.parameters = append(r.parameters, parameter{name: name})
	}
}

func (r *reader) readQueue(v document.Value) {
	q := r.queueOf(v, true)
	q.host = r.hostOf(v)
	q.name = r.text(v.Field("name"))
	r.queues = append(r.queues, q)
}

// queueOf returns a queue without its host and its name. durable counts unless v states that flag.
func (r *reader) queueOf(v document.Value, durable bool) queue {
	arguments := r.table(v.Field("arguments"))
	return queue{
		arguments: arguments,
		queueType: cmp.Or(r.textOr(arguments.Field("x-queue-type"), ""), r.textOr(v.Field("type"), "")),
		durable:   r.flag(v.Field("durable"), durable), autoDelete: r.flag(v.Field("auto_delete"), false),
		exclusive: r.flag(v.Field("exclusive"), false),
	}
}

func (r *reader) readExchange(v document.Value) {
	e := r.exchangeOf(v, true)
	e.host = r.hostOf(v)
	e.name = r.text(v.Field("name"))
	r.exchanges = append(r.exchanges, e)
}

// exchangeOf is queueOf for an exchange.
func (r *reader) exchangeOf(v document.Value, durable bool) exchange {
	return exchange{
		exchangeType: r.textOr(v.Field("type"), "direct"),
		durable:      r.flag(v.Field("durable"), durable), autoDelete: r.flag(v.Field("auto_delete"), false),
		internal: r.flag(v.Field("internal"), false), arguments: r.table(v.Field("arguments")),
	}
}

func (r *reader) readBinding(v document.Value) {
	r.bindings = append(r.bindings, binding{
		host: r.hostOf(v), source: r.text(v.Field("source")), destination: r.text(v.Field("destination")),
		toExchange: r.oneOf(v.Field("destination_type"), "", "queue", "exchange") == "exchange",
		key:        r.textOr(v.Field("routing_key"), ""), arguments: r.table(v.Field("arguments")),
	})
}

// isVersion3 reports whether RabbitMQ 3 has written the file.
func (f *file) isVersion3() bool { return strings.HasPrefix(f.version, "3.") }
