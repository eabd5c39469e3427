package adminclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/kinds"
)

// pageSize is the number of resources that one request lists.
const pageSize = 1000

// Word returns a kind as the command line writes it, such as queue. An unknown kind is written as given.
func Word(kind control.Kind) string { return cmp.Or(kinds.Of(kind).Word(), string(kind)) }

// Path returns the path of a resource, or of its kind if name is empty.
func Path(kind control.Kind, name string) string {
	if name == "" {
		return "/v1/" + kinds.Of(kind).Plural()
	}
	return "/v1/" + kinds.Of(kind).Plural() + "/" + url.PathEscape(name)
}

// Resource is a resource of any kind.
type Resource struct {
	Raw
	Kind     control.Kind     `json:"kind"`
	Metadata control.Metadata `json:"metadata"`
	Spec     json.RawMessage  `json:"spec"`
	Status   control.Status   `json:"status"`

	Live     *status.Live              `json:"-"`        // of a queue, a pool or a delayed exchange whose leader answers
	Leader   string                    `json:"-"`        // of a queue or a pool: the node's name, or "" if it is unknown
	Activity *status.ConnectorActivity `json:"activity"` // of a connector to another broker

	// The response to a change sets these fields.
	Changed  bool     `json:"changed"`
	Created  bool     `json:"-"`
	Warnings []string `json:"warnings"`
}

// UnmarshalJSON decodes the fields and keeps the JSON.
func (r *Resource) UnmarshalJSON(b []byte) error {
	type plain Resource
	if err := json.Unmarshal(b, (*plain)(r)); err != nil {
		return err
	}
	r.keep(b)
	if r.Kind != control.KindQueue && r.Kind != control.KindExchange && r.Kind != control.KindPool {
		return nil
	}
	var queue struct {
		Live   *status.Live `json:"live"`
		Status struct {
			Leader string `json:"leader"`
		} `json:"status"`
	}
	if err := json.Unmarshal(b, &queue); err != nil {
		return err
	}
	r.Live = queue.Live
	r.Leader = queue.Status.Leader
	return nil
}

func (r *Resource) check() error {
	if r == nil || r.Kind == "" || r.Metadata.Name == "" {
		return errors.New("the response is not a resource")
	}
	return nil
}

// Fulfils reports whether r shows that the generation of asked, or a later one, has taken effect. r may be nil. A
// Degraded queue still works. A connector does not if it is Degraded or paused, even if this generation has run.
func (r *Resource) Fulfils(asked *Resource) bool {
	if r == nil || r.Kind == control.KindConnector && r.Status.Phase == control.Degraded || r.Paused() {
		return false
	}
	return r.Status.ObservedGeneration >= asked.Metadata.Generation && r.Status.Phase != control.Pending
}

// Paused reports whether r is a connector whose node does not answer.
func (r *Resource) Paused() bool {
	unserved := func(c control.Condition) bool { return c.Type == status.NotServed }
	return r.Kind == control.KindConnector && slices.ContainsFunc(r.Status.Conditions, unserved)
}

// As decodes a resource as the type of its kind, such as status.Member. Fields that a later version has changed stay
// empty.
func As[T any](r *Resource) *T {
	v := new(T)
	_ = json.Unmarshal(r.JSON, v) // it decodes all that it can
	return v
}

// PoolOf returns the pool that the spec of a queue names, or "".
func PoolOf(spec json.RawMessage) string {
	var named struct{ Pool string }
	_ = json.Unmarshal(spec, &named) // the node refuses an invalid spec
	return named.Pool
}

// summary describes a resource in one line, for an error message.
func (r *Resource) summary() string {
	m := r.Metadata
	phase := string(r.Status.Phase)
	if r.Kind == control.KindNode {
		phase = string(As[control.Node](r).Status.State)
	}
	s := fmt.Sprintf("%s %q · version %d · generation %d · %s", r.Kind, m.Name, m.ResourceVersion, m.Generation, phase)
	if m.DeletionTimestamp != 0 && !r.DrainWasPaused() {
		s += " · drains until " + time.UnixMilli(m.DrainUntil).UTC().Format("2006-01-02 15:04:05 MST")
	}
	if len(r.Spec) > 0 {
		s += " · spec " + string(r.Spec)
	}
	return s
}

// resource sends a request whose response is a resource.
func (c *Client) resource(ctx context.Context, request Request) (*Resource, error) {
	response, err := c.Do(ctx, request)
	if err != nil {
		return nil, err
	}
	r, err := decode[Resource](response.Body)
	if err == nil {
		err = r.check()
	}
	if err != nil {
		return nil, request.undecodable(c.Address(), err)
	}
	r.Created = response.Status == http.StatusCreated
	return r, nil
}

// Get reads one resource.
func (c *Client) Get(ctx context.Context, kind control.Kind, name string) (*Resource, error) {
	if name == "" { // its path would be that of the list
		return nil, &EmptyNameError{Kind: kind}
	}
	return c.resource(ctx, Request{Path: Path(kind, name)})
}

// ListOptions change how a node answers a list.
type ListOptions struct {
	Local   bool // ask no other node, so live is set only for what this node serves
	Current bool // refuse unless this node has caught up with the control group's leader
	Delays  bool // also list the queues of delayed exchanges
}

// List reads all resources of a kind, sorted by name.
func (c *Client) List(ctx context.Context, kind control.Kind) ([]*Resource, error) {
	items, _, err := c.ListWith(ctx, kind, ListOptions{})
	return items, err
}

// ListWith is List with options. A watch that starts after version reports every change that the list may lack.
func (c *Client) ListWith(ctx context.Context, kind control.Kind, o ListOptions) (
	items []*Resource, version uint64, err error,
) {
	query := o.query()
	if kind == control.KindQueue && o.Current && !o.Delays {
		query.Set("delays", "0")
	}
	items, version, err = pages[*Resource](ctx, c, Path(kind, ""), query)
	refused, ok := errors.AsType[*Error](err)
	if ok && kind == control.KindPool && refused.Cause == status.CauseUnknownPath {
		return nil, 0, nil // a cluster with a node of the previous release has no pools
	}
	for _, r := range items {
		if err := r.check(); err != nil {
			return nil, 0, &BadResponseError{c.Address(), err}
		}
	}
	return items, version, err
}

func (o ListOptions) query() url.Values {
	q := url.Values{"limit": {strconv.Itoa(pageSize)}}
	set(q, "local", o.Local)
	return set(set(q, "delays", o.Delays), "current", o.Current)
}

// listPage is one page of a list.
type listPage[T any] struct {
	ResourceVersion uint64 `json:"resourceVersion"`
	Items           []T    `json:"items"`
	Next            string `json:"next"`
}

// pages reads all pages of a list, and returns the version of the first. It modifies q.
func pages[T any](ctx context.Context, c *Client, path string, q url.Values) (items []T, version uint64, _ error) {
	for {
		page, err := call[listPage[T]](ctx, c, Request{Path: path, Query: q})
		if err != nil {
			return nil, 0, err
		}
		if items == nil {
			version = page.ResourceVersion
		}
		items = append(items, page.Items...)
		if page.Next == "" || len(page.Items) == 0 {
			return items, version, nil
		}
		q.Set("after", page.Next)
	}
}

// Queue reads one queue.
func (c *Client) Queue(ctx context.Context, name string) (*status.Queue, error) {
	return get[status.Queue](ctx, c, Path(control.KindQueue, name))
}

// Queues reads all queues.
func (c *Client) Queues(ctx context.Context, o ListOptions) ([]status.Queue, error) {
	items, _, err := pages[status.Queue](ctx, c, Path(control.KindQueue, ""), o.query())
	return items, err
}

// Connector reads one connector.
func (c *Client) Connector(ctx context.Context, name string) (*status.Connector, error) {
	return get[status.Connector](ctx, c, Path(control.KindConnector, name))
}

// Manifest is the desired state of a resource.
type Manifest struct {
	Kind    control.Kind
	Name    string
	Version uint64          // metadata.resourceVersion; 0 is none
	Spec    json.RawMessage // the node fills in the defaults of omitted fields
	SetBy   *string         // for Create: the status.setBy of the new resource; nil is the caller
	// Defaults lets a queue take its defaults. With nil, the spec is exact.
	Defaults *Defaults
	// RestoredDefaults is, for Create, the status.defaults of a queue from a backup.
	RestoredDefaults *control.TakenDefaults
	// Password is the one that a client is to have, or nil. It is never sent: the caller puts its hash into Spec.
	Password *Password
	// Consented says that the user has agreed to the harms of this manifest. The caller passes that on with WithConsent.
	Consented bool
	Shown     []status.Harm // the harms that the user has seen, or none if the consent is for all
}

// NewManifest returns a manifest whose spec is the JSON encoding of spec, such as a control.QueueSpec.
func NewManifest[Spec any](kind control.Kind, name string, spec Spec) *Manifest {
	return &Manifest{Kind: kind, Name: name, Spec: encode(spec)}
}

func (m *Manifest) body() ([]byte, error) {
	type metadata struct {
		Name    string `json:"name"`
		Version uint64 `json:"resourceVersion,omitempty"`
	}
	return json.Marshal(struct {
		Kind     control.Kind    `json:"kind"`
		Metadata metadata        `json:"metadata"`
		Spec     json.RawMessage `json:"spec"`
	}{m.Kind, metadata{m.Name, m.Version}, m.Spec})
}

// ChangeOptions are the conditions of a change.
type ChangeOptions struct {
	Expected   *uint64 // refuse unless the resource has this version; 0 means that it must not exist
	DryRun     bool    // return what would happen, and change nothing
	TakeOver   bool    // of a client: pass what the change would stop to the caller
	Stop       bool    // of a client: let that stop
	CutHistory bool    // of an apply of a queue: allow a spec that keeps less history
	// IgnoreQuotas, of a create of a queue or an exchange, needs the role admin.
	IgnoreQuotas bool
}

// queryFor is query for an apply or a deletion.
func (o ChangeOptions) queryFor(kind control.Kind) url.Values {
	q := set(o.query(), "takeOver", o.TakeOver && kind == control.KindClient)
	if o.Stop && kind == control.KindClient {
		q.Set("takeOver", "0")
	}
	return q
}

func (o ChangeOptions) query() url.Values {
	q := dryQuery(o.DryRun)
	if o.Expected != nil {
		q.Set("expectedVersion", strconv.FormatUint(*o.Expected, 10))
	}
	return q
}

// Apply creates a resource or replaces its spec. The same spec again changes nothing.
func (c *Client) Apply(ctx context.Context, m *Manifest, o ChangeOptions) (*Resource, error) {
	r, err := m.applyRequest(o)
	if err != nil {
		return nil, err
	}
	return c.put(ctx, m.Defaults, r)
}

func (m *Manifest) applyRequest(o ChangeOptions) (Request, error) {
	body, err := m.body()
	q := set(o.queryFor(m.Kind), "cutHistory", o.CutHistory && m.Kind == control.KindQueue)
	return Request{Method: http.MethodPut, Path: Path(m.Kind, m.Name), Query: q, Body: body}, err
}

// ApplyQueue applies a queue without conditions.
func (c *Client) ApplyQueue(ctx context.Context, name string, spec control.QueueSpec) (*Resource, error) {
	return c.Apply(ctx, NewManifest(control.KindQueue, name, spec), ChangeOptions{})
}

// Create creates a resource. It is refused if the name is taken.
func (c *Client) Create(ctx context.Context, m *Manifest, o ChangeOptions) (*Resource, error) {
	body, err := m.body()
	if err = cmp.Or(checkNameLength(m.Name), err); err != nil {
		return nil, err
	}
	counted := m.Kind == control.KindQueue || m.Kind == control.KindExchange
	q := set(o.query(), "ignoreQuotas", o.IgnoreQuotas && counted)
	if m.SetBy != nil {
		q.Set("setBy", *m.SetBy)
	}
	if m.RestoredDefaults != nil {
		q.Set("restoredDefaults", string(encode(m.RestoredDefaults)))
	}
	return c.put(ctx, m.Defaults, Request{Method: http.MethodPost, Path: Path(m.Kind, ""), Query: q, Body: body})
}

// DeleteOptions are the conditions of a deletion.
type DeleteOptions struct {
	ChangeOptions
	Drain *time.Duration // how long consumers may drain the queue; nil is the deadline in its spec
}

// Delete requests the deletion of a resource.
func (c *Client) Delete(ctx context.Context, kind control.Kind, name string, o DeleteOptions) (*Resource, error) {
	return c.resource(ctx, o.request(kind, name))
}

func (o DeleteOptions) request(kind control.Kind, name string) Request {
	q := o.queryFor(kind)
	if o.Drain != nil {
		q.Set("drainDeadline", o.Drain.String())
	}
	return Request{Method: http.MethodDelete, Path: Path(kind, name), Query: q}
}

// EmptyNameError says that a resource was asked for without a name.
type EmptyNameError struct{ Kind control.Kind }

func (e *EmptyNameError) Error() string {
	return fmt.Sprintf("the name of the %s is empty", Word(e.Kind))
}
