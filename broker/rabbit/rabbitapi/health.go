package rabbitapi

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
)

// Any caller may run a check, as a probe does. One that may not see the cluster's status does not learn the reason.

type verdict struct {
	Status string `json:"status"`
	Reason string `json:"reason,omitempty"`
}

// judge answers a check. It has passed if there is no reason.
func (r *request) judge(failedStatus int, reasons ...string) error {
	switch {
	case len(reasons) == 0:
		httpapi.WriteJSON(r.w, http.StatusOK, verdict{Status: "ok"})
	case r.who.SeesStatus():
		httpapi.WriteJSON(r.w, failedStatus, verdict{"failed", strings.Join(reasons, "; ")})
	default:
		httpapi.WriteJSON(r.w, failedStatus, verdict{"failed", "a client with the role admin or viewer sees why"})
	}
	return nil
}

// check is judge with the usual status of a failure.
func (r *request) check(reasons ...string) error {
	return r.judge(http.StatusServiceUnavailable, reasons...)
}

// notReady returns what fails /readyz.
func (r *request) notReady() (reasons []string) {
	h := r.o.Node.Health()
	for _, p := range slices.Concat(h.Alive, h.Ready) {
		reasons = append(reasons, p.What)
	}
	return reasons
}

// checkReady publishes nothing, also as the aliveness test.
func (r *request) checkReady() error { return r.check(r.notReady()...) }

// checkThisNode is RabbitMQ's first check, which tells a failure only in the body.
func (r *request) checkThisNode() error { return r.judge(http.StatusOK, r.notReady()...) }

func (r *request) checkNamedNode() error {
	if r.nodeName() == r.o.Name {
		return r.checkThisNode()
	}
	switch n, err := r.findNode(); {
	case err != nil:
		return err
	case !n.Running:
		return r.judge(http.StatusOK, "the node does not answer")
	}
	return r.judge(http.StatusOK)
}

func (r *request) checkAlarms() error { return r.check(r.alarms("")...) }

func (r *request) checkLocalAlarms() error { return r.check(r.alarms(r.o.Name)...) }

// alarms returns those of one node, or of all if its name is empty.
func (r *request) alarms(only string) (reasons []string) {
	for _, n := range r.askNodes() {
		if n.hasAlarm() && (only == "" || n.Name == only) {
			reasons = append(reasons, "the disk of "+n.Name+" is full")
		}
	}
	return reasons
}

// checkCanStop needs the role admin or viewer, as `weida check can-stop` does.
func (r *request) checkCanStop() error {
	v, err := r.admin().Check(r.ctx, status.CheckCanStop, r.o.Name)
	if err != nil {
		return passOn(err)
	}
	if v.OK {
		return r.check()
	}
	first := v.Findings[0]
	return r.check(fmt.Sprintf("%s: %s; `weida check can-stop %s` lists all groups", first.Group, first.Why, r.o.Name))
}

func (r *request) checkPort() error {
	port, err := strconv.ParseUint(r.name, 10, 16)
	if err != nil {
		return httpapi.Bad("%s is not a port", httpapi.Quoted(r.name))
	}
	if !slices.ContainsFunc(r.o.Listeners(), func(l Listener) bool { return l.Port == int(port) }) {
		return r.check("no listener has the port " + r.name)
	}
	return r.check()
}

// otherProtocolNames are those that RabbitMQ accepts too.
var otherProtocolNames = map[string]string{"amqp091": "amqp", "amqp0-9-1": "amqp", "amqps": "amqp/ssl"}

func (r *request) checkProtocols() error {
	var reasons []string
	for name := range strings.SplitSeq(strings.ToLower(r.name), ",") {
		serves := func(l Listener) bool { return l.Protocol == name || l.Protocol == otherProtocolNames[name] }
		if !slices.ContainsFunc(r.o.Listeners(), serves) {
			reasons = append(reasons, "no listener has the protocol "+httpapi.Quoted(name))
		}
	}
	return r.check(reasons...)
}

func (r *request) checkCertificate() error {
	days := map[string]int{"days": 1, "weeks": 7, "months": 30, "years": 365}[r.unit]
	n, err := strconv.ParseUint(r.name, 10, 16)
	if err != nil || days == 0 {
		return httpapi.Bad("the time is a whole number, and then days, weeks, months or years")
	}
	end := r.o.Certificate().NotAfter
	if end != 0 && end < time.Now().AddDate(0, 0, int(n)*days).Unix() {
		return r.check("the certificate of the https port expires at " + time.Unix(end, 0).UTC().Format(time.RFC3339))
	}
	return r.check()
}
