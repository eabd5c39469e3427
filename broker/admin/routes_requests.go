package admin

import (
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/kinds"
)

// request is what a client may send to make or change a resource. Spec is the spec of its kind.
type request[Spec any] struct {
	Kind     control.Kind    `json:"kind,omitempty"`
	Metadata requestMeta     `json:"metadata"`
	Spec     *Spec           `json:"spec,omitempty"`
	Status   httpapi.Ignored `json:"status,omitzero"`
	Live     httpapi.Ignored `json:"live,omitzero"`
	Activity httpapi.Ignored `json:"activity,omitzero"`
	Changed  httpapi.Ignored `json:"changed,omitzero"`
	DryRun   httpapi.Ignored `json:"dryRun,omitzero"`
	Warnings httpapi.Ignored `json:"warnings,omitzero"`
}

// What a caller may send to make or change a queue, a connector or a client.
type (
	QueueRequest     = request[control.QueueSpec]
	ConnectorRequest = request[control.ConnectorSpec]
	ClientRequest    = request[control.ClientSpec]
)

// NodeRequest is what a client sends to add a node.
type NodeRequest struct {
	Kind     control.Kind      `json:"kind,omitempty"`
	Metadata requestMeta       `json:"metadata"`
	Spec     *control.NodeSpec `json:"spec,omitempty"`
	Status   httpapi.Ignored   `json:"status,omitzero"`
	Live     httpapi.Ignored   `json:"live,omitzero"`
	Changed  httpapi.Ignored   `json:"changed,omitzero"`
	DryRun   httpapi.Ignored   `json:"dryRun,omitzero"`
}

type requestMeta struct {
	Name            string `json:"name,omitempty"`
	ResourceVersion uint64 `json:"resourceVersion,omitempty"`

	// Only the node sets these.
	UID               httpapi.Ignored `json:"uid,omitzero"`
	Generation        httpapi.Ignored `json:"generation,omitzero"`
	CreationTimestamp httpapi.Ignored `json:"creationTimestamp,omitzero"`
	DeletionTimestamp httpapi.Ignored `json:"deletionTimestamp,omitzero"`
	DrainUntil        httpapi.Ignored `json:"drainUntil,omitzero"`
}

// decodeMutation reads the body of an apply or a create. path is the name in the request's path, nil where it has
// none; query is the expected version of the query, nil where there is none. An error is a refusal.
func decodeMutation(verb control.Verb, kind control.Kind, path *string, query *uint64, body []byte) (
	m control.Mutation, err error,
) {
	m = control.Mutation{Verb: verb, Kind: kind}
	stated, meta, err := servedKind(kind).decode(body, &m)
	if err != nil {
		return m, err
	}
	// An empty list or map becomes nil, so that equal specs have one form.
	if m.Queue != nil && len(m.Queue.Placement.Nodes) == 0 {
		m.Queue.Placement.Nodes = nil
	}
	if m.Connector != nil {
		*m.Connector = m.Connector.WithDefaults()
	}
	switch {
	case stated != "" && stated != kind:
		return m, wrongKind(stated, kind)
	case path != nil && meta.Name != "" && meta.Name != *path:
		return m, httpapi.WrongField("metadata.name", "%q is not the name in the path, %q", status.Clip(meta.Name),
			status.Clip(*path))
	case path == nil && meta.Name == "":
		return m, httpapi.WrongField("metadata.name", "a name is missing")
	case kinds.Spec(&m) == nil:
		return m, httpapi.WrongField("spec", "a spec is missing; {} takes every default")
	}
	if m.Name = meta.Name; path != nil {
		m.Name = *path
	}
	m.Expected = query
	if v := meta.ResourceVersion; v != 0 {
		if query != nil && *query != v {
			return m, httpapi.WrongField("metadata.resourceVersion", "%d is not the expectedVersion of the query, %d", v, *query)
		}
		m.Expected = &v
	}
	return m, nil
}

func wrongKind(stated, want control.Kind) error {
	return httpapi.WrongField("kind", "%q is not what the path names: %s", status.Clip(string(stated)), want)
}
