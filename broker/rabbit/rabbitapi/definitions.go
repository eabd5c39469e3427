package rabbitapi

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitapi/accounts"
	"weida/broker/rabbit/rabbitapi/topology"
	"weida/broker/rabbit/rabbitspec"
	"weida/internal/text/input"
)

// exported is a definitions file.
type exported struct {
	Version string `json:"rabbitmq_version"`
	Product string `json:"product_name"`
	Host    string `json:"original_vhost_name,omitzero"`
	accounts.Definitions
	Global    []struct{}      `json:"global_parameters"`
	Policies  []policy        `json:"policies"`
	Queues    []exportedQueue `json:"queues"`
	Exchanges []exchange      `json:"exchanges"`
	Bindings  []binding       `json:"bindings"`
}

type exportedQueue struct {
	place
	Type       string `json:"type"`
	Durable    bool   `json:"durable"`
	AutoDelete bool   `json:"auto_delete"`
	Arguments  table  `json:"arguments"`
}

// exportDefinitions leaves out what RabbitMQ does: exclusive queues with their bindings, and what every host has.
func (r *request) exportDefinitions() (err error) {
	file := exported{Version: imitatedVersion, Product: "weida", Host: r.host}
	if file.Definitions, err = r.exportAccess(); err != nil {
		return err
	}
	if r.host != "" {
		limits := slices.DeleteFunc(file.Parameters, func(p accounts.Parameter) bool {
			prefix, _ := rabbitspec.PrefixOf(p.Host) // it is a valid host
			return prefix != r.prefix
		})
		file.Definitions = accounts.Definitions{Parameters: limits}
	}
	file.Policies = r.storedPolicies(false)
	for _, p := range r.storedPolicies(true) {
		file.Parameters = append(file.Parameters, accounts.Parameter{
			Host: p.Host, Component: "operator_policy", Name: p.Name, Value: []byte(p.PolicyValue.String()),
		})
	}
	exclusive := make(map[string]bool)
	for _, q := range r.visibleQueues() {
		exclusive[q.Metadata.Name] = q.Spec.IsExclusive() || strings.HasPrefix(q.Name, rabbitspec.ReservedPrefix)
		if !exclusive[q.Metadata.Name] {
			d := definitions.ReadBack(q.Queue, q.prefix)
			file.Queues = append(file.Queues,
				exportedQueue{q.place, q.Spec.RabbitMQType(), d.Durable, d.AutoDelete, table(d.Arguments.Arguments())})
		}
	}
	for _, e := range r.visibleExchanges() {
		if e.stored && !strings.HasPrefix(e.Name, rabbitspec.ReservedPrefix) {
			e.Policy = ""
			file.Exchanges = append(file.Exchanges, e)
		}
		from, err := r.appendFrom(nil, e)
		if err != nil {
			return err
		}
		file.Bindings = append(file.Bindings, slices.DeleteFunc(from, func(b binding) bool {
			return b.DestinationType == "queue" && exclusive[e.prefix+b.Destination]
		})...)
	}
	return write(r, &file)
}

// importDefinitions checks the whole file before it changes anything.
func (r *request) importDefinitions() error {
	if err := r.call.Authorize(httpapi.ClusterAdmin, ""); err != nil {
		return err
	}
	release, err := r.admitBody()
	if err != nil {
		return err
	}
	defer release()
	body, err := r.readDefinitions()
	if err != nil {
		return err
	}
	r.allowLongChange()
	entries, err := definitions.ReadTopology(body, r.host)
	if err != nil {
		return badDefinition(err, true)
	}
	if r.host != "" {
		if body, err = r.limitsOnly(body); err != nil {
			return err
		}
	}
	for _, dry := range []bool{true, false} {
		if err := r.importAccess(body, dry); err != nil {
			return err
		}
		if err := r.importTopology(entries, dry); err != nil {
			return passOn(err)
		}
	}
	return r.done(false)
}

// readDefinitions returns the text of the file that is the body, or the field "file" of a form.
func (r *request) readDefinitions() ([]byte, error) {
	body, err := r.readBytes(definitions.FileMax)
	if err != nil {
		return nil, err
	}
	if media, params, _ := mime.ParseMediaType(r.call.Header.Get("Content-Type")); media == "multipart/form-data" {
		body, err = fileOfForm(multipart.NewReader(bytes.NewReader(body), params["boundary"]))
	}
	if err == nil {
		body, err = input.Text(body)
	}
	if err != nil {
		return nil, httpapi.Bad("%v", err)
	}
	return body, nil
}

func fileOfForm(form *multipart.Reader) ([]byte, error) {
	for {
		part, err := form.NextPart()
		if err != nil {
			return nil, errors.New("the form is damaged, or lacks the field file with the definitions")
		}
		if part.FormName() == "file" {
			return io.ReadAll(part)
		}
	}
}

// limitsOnly returns a file with the parameters of another one, for the virtual host in the path.
func (r *request) limitsOnly(body []byte) ([]byte, error) {
	var file struct {
		Parameters []accounts.Parameter `json:"parameters"`
	}
	err := decode(body, &file)
	for i := range file.Parameters {
		file.Parameters[i].Host = r.host
	}
	return httpapi.Encode(file), err
}

func (r *request) importTopology(byHost map[string]*definitions.Topology, dry bool) error {
	for _, name := range slices.Sorted(maps.Keys(byHost)) {
		h := &topology.Host{Name: name, Declarer: r.declarer, Call: r.call, Admin: r.admin()}
		var err error
		if h.Prefix, err = rabbitspec.PrefixOf(name); err != nil {
			return httpapi.Bad("%v", err)
		}
		if err := r.catchUp(); err != nil {
			return err
		}
		if err := accounts.DryRun(r.o.Node.Registry()).CheckHost(name); err != nil {
			return err
		}
		if err := h.Import(byHost[name], dry); err != nil {
			return err
		}
	}
	return nil
}
