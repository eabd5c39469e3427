package admin

import "weida/broker/control"

// fileProtocol is the protocol of the connectors that use no other broker.
const fileProtocol = "file"

// ConnectorActivity is the live state of a connector, as its node reports it. None of it is in the control log. The
// counters start at zero when the node starts the connector, which it also does after a change of the spec.
type ConnectorActivity struct {
	UID  uint64 `json:"uid"`
	Name string `json:"name"`
	Node string `json:"node"` // name of the node that runs it
	// Phase is current, whereas the resource's status keeps Degraded for a while after repeated errors.
	Phase   control.Phase `json:"phase"`
	Reason  string        `json:"reason"`  // of the error that has stopped it, or ""
	Message string        `json:"message"` // what happened and what to do, or ""

	// Evidence, Losses and Basis are what the connector last found out about the other broker. They are empty before the
	// first connection.
	Evidence string   `json:"evidence"` // what a sink's confirmation certifies, or what a source asks of the queue
	Losses   []string `json:"losses"`   // the values that spec.loss must contain
	Basis    string   `json:"basis"`    // what was found out or assumed

	Messages   uint64 `json:"messages"`   // moved
	Bytes      uint64 `json:"bytes"`      // of their bodies; 0 for a file
	Rejected   uint64 `json:"rejected"`   // the receiving side can never take them
	Duplicates uint64 `json:"duplicates"` // delivered again, and not stored again
	Attempts   uint64 `json:"attempts"`   // the first attempt and the retries
}

func (a *ConnectorActivity) failing() bool { return a.Reason != "" }

// connectorHost is an optional method of a Node.
type connectorHost interface {
	// Connectors returns the connectors that the node runs, in order of uid.
	Connectors() []ConnectorActivity
}

// hostOf returns the facts of the node on which a connector is placed, or nil if there is none or it was not asked.
func (c *Cluster) hostOf(k *control.Connector) *Facts {
	if len(k.Status.Placement) == 0 {
		return nil
	}
	return c.factsOf(k.Status.Placement[0].Number)
}

// activityOf returns what the node on which a connector is placed reports of it, or nil.
func (c *Cluster) activityOf(k *control.Connector) *ConnectorActivity {
	f := c.hostOf(k)
	if f == nil {
		return nil
	}
	for i := range f.Connectors {
		if f.Connectors[i].UID == k.Metadata.UID {
			return &f.Connectors[i]
		}
	}
	return nil
}

// emitConnectors emits the metrics of the connectors that a node runs.
func emitConnectors(e emit, n Node) {
	var list []ConnectorActivity
	if host, ok := n.(connectorHost); ok {
		list = host.Connectors()
	}
	var failing uint64
	for i := range list {
		a, up := &list[i], 0.0
		if a.Phase == control.Ready {
			up = 1
		}
		if a.failing() {
			failing++
		}
		e.put("weida_connector_up", up, a.Name)
		e.count("weida_connector_messages_total", a.Messages, a.Name)
		e.count("weida_connector_bytes_total", a.Bytes, a.Name)
		e.count("weida_connector_rejected_total", a.Rejected, a.Name)
		e.count("weida_connector_duplicates_total", a.Duplicates, a.Name)
		e.count("weida_connector_attempts_total", a.Attempts, a.Name)
	}
	e.count("weida_connectors_failing", failing)
}
