package definitions

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/text/pattern"
)

// PermissionIn returns the lists of a client that stand for one permission in the virtual host with a prefix. Unlike
// Convert, it knows no names. It therefore refuses an expression that is no list of names and prefixes, and its lists
// hold for later queues too. Those for the default host cover no name of another host.
func PermissionIn(prefix, configure, write, read string) (spec control.ClientSpec, _ error) {
	c := &converter{rights: make(map[string]right)}
	var rights []right
	for _, field := range [][2]string{{"configure", configure}, {"write", write}, {"read", read}} {
		r, why := c.exactRight(prefix, field[1])
		if why != "" {
			return spec, fmt.Errorf("%s %s %s", field[0], shown(field[1]), why)
		}
		rights = append(rights, r)
	}
	admin, publish, consume := rights[0], rights[1], rights[2]
	bindFrom, nothing := consume, c.permitted("")
	// Admin also makes a resource the target of bindings, for which RabbitMQ wants write.
	if slices.ContainsFunc(admin.entries, func(e entry) bool { return !publish.has(e) }) {
		if len(admin.and(publish).entries) > 0 && len(consume.entries) > 0 {
			return spec, fmt.Errorf("configure %s has names that write %s lacks; a client may bind all that it may "+
				"configure, so let write have all of these names, or none", shown(configure), shown(write))
		}
		bindFrom = nothing
	}
	toQueues := nothing
	if publish.matches(control.DefaultExchange) { // that exchange reaches every queue
		toQueues = c.permitted(".*")
	}
	h := &host{prefix: prefix}
	list := func(r right, names *nameSet) []string { return c.newList(h, r, names).patterns }
	return control.ClientSpec{
		Publish: list(toQueues, &h.queues), Consume: list(consume, &h.queues), Admin: list(admin, &h.queues),
		Exchanges: control.ExchangePermissions{
			Publish: list(publish, &h.exchanges), Consume: list(bindFrom, &h.exchanges), Admin: list(admin, &h.exchanges),
		},
	}, nil
}

// dotOrEscape finds the dots that are neither escaped nor repeated, as its only matches of one character.
var dotOrEscape = regexp.MustCompile(`\\.|\.[*+?{]|\.`)

// wordsAtStart matches an expression whose alternatives begin with a word or an anchor, and that has no $.
var wordsAtStart = regexp.MustCompile(`^[(]*[\w^][^|$]*(\|[(]*[\w^][^|$]*)*$`)

// exactRight returns the right of an expression, or why its entries are not all of it. Two common slips are read as
// they are meant, which grants less: a single dot is a dot, and log.* is a prefix.
func (c *converter) exactRight(prefix, source string) (_ right, whyNot string) {
	r := c.permitted(source)
	if _, valid := pattern.CompileRabbitMQ(source); !valid {
		return r, "is not a regular expression that weida can evaluate"
	}
	if r.flaw != "" {
		meant := dotOrEscape.ReplaceAllStringFunc(source, func(found string) string {
			if found == "." {
				return `\.`
			}
			return found
		})
		if wordsAtStart.MatchString(meant) {
			meant = "^(?:" + meant + ")"
		}
		r = c.permitted(meant)
	}
	if r.flaw != "" {
		return r, `is no list of names and prefixes, such as ^(jobs\..*|audit)$`
	}
	for _, e := range r.entries {
		switch full := prefix + e.text; {
		case prefix == "" && strings.Contains(full, "/"):
			return r, "has a name with a slash, which would belong to another virtual host"
		case strings.Contains(full, "*") || control.ValidateQueue(full+"*", control.QueueSpec{}) != nil:
			return r, "has the name " + shown(e.text) + ", which a permission cannot hold"
		}
	}
	return r, ""
}
