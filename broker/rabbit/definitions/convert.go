// Package definitions converts RabbitMQ's definitions export to manifests. Its queues, exchanges and bindings get the
// specs that the AMQP listener gives their declares, so that those declares match.
package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
)

// Options say what a definitions file does not.
type Options struct {
	Replicas      int    // of every queue
	VirtualHost   string // of the entries that name none; "" is the one that the file names, or else "/"
	SoleHost      bool   // the cluster will have only the default virtual host, so "*" covers no other
	KeepArguments bool   // a queue's argument wins over a policy
	Passwords     bool   // the clients get the passwords of their users, and no key
	TagsAndLimits bool   // the clients get roles for the tags of their users, and their limits of connections
	Declared      bool   // resources record their declares
	Development   bool   // guest keeps its password, tags can give a role, and no note names a flag

	// Prune takes the access away from those of the Existing clients that an import has made and the file lacks.
	Prune    bool
	Existing []control.Client
}

// Result is a converted file.
type Result struct {
	specset.Set
	Notes []string // what is not carried over; each is one line that is safe to print
}

// converter holds the state of one Convert.
type converter struct {
	Result
	o        Options
	file     *file
	hosts    hostTable
	policies []importedPolicy
	noted    map[string]bool
	rights   map[string]right // by expression
	lists    map[listKey]permissionList
}

// Convert converts the text of a file. An error about its content has the line.
func Convert(text []byte, o Options) (*Result, error) {
	f, err := parse(text, o.VirtualHost)
	if err != nil {
		return nil, err
	}
	c := &converter{
		o: o, file: f, noted: make(map[string]bool), rights: make(map[string]right),
		lists: make(map[listKey]permissionList),
	}
	if c.findHosts(); o.SoleHost && c.hosts.hasPrefixes() {
		return nil, errors.New("--sole-vhost is for a file that has only the default virtual host, and this one has others")
	}
	c.convertHosts()
	if err := cmp.Or(c.convertPolicies(), c.convertQueues(), c.convertExchanges()); err != nil {
		return nil, err
	}
	c.convertBindings()
	if err := c.convertUsers(); err != nil {
		return nil, err
	}
	if err := c.pruneClients(); err != nil {
		return nil, err
	}
	c.noteRest()
	return &c.Result, nil
}

// note records what differs from RabbitMQ, once.
func (c *converter) note(subject, format string, args ...any) {
	line := wording.Printable(subject + ": " + fmt.Sprintf(format, args...))
	if !c.noted[line] {
		c.noted[line] = true
		c.Notes = append(c.Notes, line)
	}
}

// flagHint returns the end of a note that names a flag of the import. The user of a container cannot pass one.
func (c *converter) flagHint(text string) string {
	if c.o.Development {
		return ""
	}
	return "; " + text
}

// shown returns text from the file for a note.
func shown(text string) string { return wording.Word(shorten(text)) }

func shorten(text string) string {
	const shownMax = 200
	if len(text) > shownMax {
		return strings.ToValidUTF8(text[:shownMax], "") + "…"
	}
	return text
}

// inHost names something that belongs to a virtual host and becomes no resource.
func inHost(what, name, host string) string {
	return fmt.Sprintf("%s %s in virtual host %s", what, shown(name), shown(host))
}

// noteRest names the parts of the file that have no counterpart.
func (c *converter) noteRest() {
	for _, p := range c.file.parameters {
		switch subject := inHost(shown(p.component), p.name, p.host); {
		case p.component == "":
			c.note("global parameter "+shown(p.name), "left out")
		case p.component == hostLimits: // findHosts has taken it
		case p.component == "shovel" || strings.HasPrefix(p.component, "federation"):
			c.note(subject, "left out; a connector can move messages from or to another broker")
		default:
			c.note(subject, "left out")
		}
	}
	for _, key := range c.file.unknownSections {
		c.note("section "+shown(key), "left out, because it is not known")
	}
	for _, limit := range []struct {
		kind        string
		count, most int
	}{
		{"queues", len(c.Queues), control.QueuesMax},
		{"exchanges", len(c.Exchanges), control.ExchangesMax},
		{"clients", len(c.Clients), control.ClientsMax},
	} {
		if limit.count > limit.most {
			c.note(limit.kind, "the file has %d, and a cluster takes %d", limit.count, limit.most)
		}
	}
}
