package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// SpecWarnings returns what is valid in applied specs, but cannot take effect or is probably not meant.
func SpecWarnings(applied []*adminclient.Resource) (all []string) {
	for _, it := range applied {
		all = append(all, PatternWarnings(it)...)
		all = append(all, about(it, it.Warnings)...)
	}
	return all
}

// PatternWarnings returns the patterns of a resource that probably do not cover what was meant.
func PatternWarnings(it *adminclient.Resource) []string {
	switch it.Kind {
	case control.KindClient:
		return about(it, patternWarnings(adminclient.As[control.Client](it).Spec, "write one list entry for each"))
	case control.KindQuota:
		return about(it, matchWarnings(adminclient.As[control.Quota](it).Spec.Match))
	case control.KindQueueDefaults:
		return about(it, matchWarnings(adminclient.As[control.QueueDefaults](it).Spec.Match))
	case control.KindIssuer:
		return about(it, claimWarnings(adminclient.As[control.Issuer](it).Spec.Rules))
	default:
		return nil
	}
}

// about puts a resource's name before each sentence.
func about(it *adminclient.Resource, sentences []string) []string {
	return lists.Map(sentences, func(text string) string {
		return fmt.Sprintf("%s/%s: %s", adminclient.Word(it.Kind), it.Metadata.Name, text)
	})
}

func matchWarnings(match string) []string {
	return listWarnings([]string{match}, "queues", "a match is a name", "apply one manifest for each")
}

// claimWarnings names the values of claims that look like patterns.
func claimWarnings(rules []control.IssuerRule) (warnings []string) {
	for i, rule := range rules {
		for _, name := range slices.Sorted(maps.Keys(rule.Claims)) {
			if value := rule.Claims[name]; strings.Contains(value, "*") || strings.HasPrefix(value, "^") {
				warnings = append(warnings, fmt.Sprintf("spec.rules[%d]: %q is taken literally; the claim %q must have "+
					"exactly that value", i, value, name))
			}
		}
	}
	return warnings
}

// RepeatWarnings names the resources for which a later manifest of the input replaces an earlier one.
func RepeatWarnings(all []*adminclient.Manifest) (warnings []string) {
	specs := make(map[string]string)
	for _, m := range all {
		name := wording.Resource(m.Kind, m.Name)
		if plain, wanted := splitBindings(m); wanted != nil && wanted.keepOthers { // its bindings replace none
			m = plain
		}
		if earlier, ok := specs[name]; ok && earlier != string(m.Spec) {
			warnings = append(warnings, name+": the input has it more than once; the later spec replaces the earlier one")
		}
		specs[name] = string(m.Spec)
	}
	return warnings
}

// PermissionWarnings points out permissions from flags that are valid, but probably not what was meant.
func PermissionWarnings(spec control.ClientSpec) []string {
	if spec.WithDefaults().Role == control.ClientRole && len(queuePatterns(spec))+len(exchangePatterns(spec)) == 0 {
		return []string{"the client has no permissions; grant them with --publish, --consume or --admin in " +
			"`client add`, or later with `apply`"}
	}
	return patternWarnings(spec, "repeat the flag")
}

func queuePatterns(spec control.ClientSpec) []string {
	return slices.Concat(spec.Publish, spec.Consume, spec.Admin)
}

func exchangePatterns(spec control.ClientSpec) []string {
	return slices.Concat(spec.Exchanges.Publish, spec.Exchanges.Consume, spec.Exchanges.Admin)
}

// patternWarnings returns a warning for each permission that looks like a list, or like another broker's wildcard.
// several says how to name several queues.
func patternWarnings(spec control.ClientSpec, several string) []string {
	return append(listWarnings(queuePatterns(spec), "queues", "a permission is a queue's name", several),
		listWarnings(exchangePatterns(spec), "exchanges", "a permission is an exchange's name", several)...)
}

func listWarnings(patterns []string, plural, rule, several string) (warnings []string) {
	slices.Sort(patterns)
	for _, pattern := range slices.Compact(patterns) {
		switch meant := likelyPattern(pattern); {
		case strings.ContainsAny(pattern, ",|;"):
			warnings = append(warnings, fmt.Sprintf("%q is one name; for several %s, %s, or write a prefix followed by *",
				pattern, plural, several))
		case meant != pattern:
			warnings = append(warnings, fmt.Sprintf("%q is taken literally; %s, or a prefix followed by *, such as %q",
				pattern, rule, meant))
		}
	}
	return warnings
}

// innerWildcard finds a class, a variable, or a wildcard that is a whole word. Its group has the first character.
var innerWildcard = regexp.MustCompile(`(?:^|[./])([#+])[./]|(\[)[^\]]+\]|(\{)\w+\}`)

// likelyPattern translates a regular expression, a wildcard of NATS, AMQP, MQTT or SQL, or the name of a virtual host.
// It returns any other pattern unchanged.
func likelyPattern(pattern string) string {
	if pattern == "/" || pattern == "/*" {
		return routing.DefaultHostPattern
	}
	if strings.HasSuffix(pattern, routing.DefaultHostPattern) {
		return pattern
	}
	p := strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(pattern), "^"), "$")
	isRegexp := p != strings.TrimSpace(pattern) || strings.Contains(p, `\`)
	// "orders.*" is a usual prefix. In ".*" and "orders-.*", no name ends before the dot.
	if prefix, ok := strings.CutSuffix(p, ".*"); ok && (isRegexp || strings.TrimRight(prefix, "-_./:") != prefix ||
		prefix == "") {
		p = prefix + "*"
	}
	for _, wildcard := range []string{".+", ">", "#", "+", "%", "?"} {
		if prefix, ok := strings.CutSuffix(p, wildcard); ok {
			p = prefix + "*"
			break
		}
	}
	if at := innerWildcard.FindStringSubmatchIndex(p); at != nil {
		p = p[:max(at[2], at[4], at[6])] + "*"
	}
	if strings.HasSuffix(p, "/") {
		p += "*"
	}
	return strings.TrimPrefix(strings.ReplaceAll(p, `\`, ""), "/")
}

// BindingWarnings returns why a binding probably does not do what was meant in an exchange of a type.
func BindingWarnings(typ control.ExchangeType, b control.Binding) (warnings []string) {
	if text := keyWarning(typ, b.Key); text != "" {
		warnings = append(warnings, text)
	}
	match := cmp.Or(b.Match, routing.MatchAll)
	if typ != control.ExchangeHeaders || (match != routing.MatchAll && match != routing.MatchAny) {
		return warnings
	}
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		switch {
		case name == "x-match":
			warnings = append(warnings, `the header "x-match" has no effect; the binding's match takes its value`)
		case strings.HasPrefix(name, "x-"):
			warnings = append(warnings, fmt.Sprintf("the header %q is not compared, because it begins with x-; the match "+
				"%s-with-x compares it", name, match))
		}
	}
	return warnings
}

func keyWarning(typ control.ExchangeType, key string) string {
	words := strings.Split(key, ".")
	isWildcard := func(word string) bool { return word == "*" || word == "#" }
	isLiteral := func(word string) bool {
		return word == ">" || word == "+" || !isWildcard(word) && strings.ContainsAny(word, "*#")
	}
	switch {
	case typ == control.ExchangeFanout && key != "" && key != "#":
		return "a fanout exchange ignores the keys of its bindings, and routes every message by each"
	case typ == control.ExchangeModulusHash && slices.ContainsFunc(words, isWildcard):
		return "an x-modulus-hash exchange ignores the keys of its bindings, and gives each binding a share of all keys"
	case typ == control.ExchangeHeaders && key != "" && key != "#":
		return "a headers exchange ignores the keys of its bindings, and routes by their headers"
	case typ == control.ExchangeDirect && slices.ContainsFunc(words, isWildcard):
		return fmt.Sprintf("a direct exchange takes the key %q literally; only a topic exchange has wildcards", key)
	case typ == control.ExchangeTopic && key == "":
		return `a binding without a key matches only messages without a key; "#" matches all`
	case typ == control.ExchangeTopic && slices.ContainsFunc(words, isLiteral):
		return fmt.Sprintf("%q is taken literally in the key %q; the wildcards are * and #, each as a whole word "+
			"between dots", words[slices.IndexFunc(words, isLiteral)], key)
	case strings.ContainsAny(key, ",|"):
		return fmt.Sprintf("%q is one key; for several, make a binding for each", key)
	case strings.TrimSpace(key) != key:
		return fmt.Sprintf("the key %q begins or ends with a space, so a message's key needs that space too", key)
	}
	return ""
}

// PolicyWarnings returns what is allowed in the delivery policies of applied queues, defaults and policies, and
// probably not meant.
func PolicyWarnings(ctx context.Context, a *adminclient.Client, applied []*adminclient.Resource) (all []string) {
	specs := make(map[string]*control.QueueSpec) // by name; nil if there is no such queue
	for _, it := range applied {
		if it.Kind == control.KindQueue {
			specs[it.Metadata.Name] = &adminclient.As[control.Queue](it).Spec
		}
	}
	for _, it := range applied {
		spec := queueSpecOf(it)
		warning := func(format string, args ...any) {
			all = append(all, about(it, []string{fmt.Sprintf(format, args...)})...)
		}
		name := spec.Delivery.DeadLetterQueue
		if exchange := spec.Delivery.DeadLetterExchange; exchange != "" {
			prefix, byKey := spec.Delivery.DefaultExchangePrefix()
			key, _ := spec.Delivery.DeadLetterKey()
			if byKey && key == "" { // each message names its own queue
				continue
			}
			if routing.IsStandardExchange(exchange) { // it is stored only with its first binding
				continue
			}
			if _, err := a.Get(ctx, control.KindExchange, exchange); !adminclient.HasCode(err, wire.NoSuchResource) {
				continue
			}
			if !byKey {
				warning("its dead-letter exchange %q does not exist; dead messages wait until it routes them", exchange)
				continue
			}
			name = prefix + key
		}
		if name == "" {
			if n := spec.Delivery.MaxAttempts; n != 0 && it.Changed && it.Kind == control.KindQueue {
				warning("a message is removed for good after attempt %d; name a dead-letter queue to keep it", n)
			}
			continue
		}
		target, known := specs[name]
		if !known {
			got, err := a.Get(ctx, control.KindQueue, name)
			if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) {
				return all // the changes are committed, and the queues report their own problems
			}
			if err == nil {
				target = &adminclient.As[control.Queue](got).Spec
			}
			specs[name] = target
		}
		switch own := spec.Limits.MessageBytes; {
		case target == nil:
			warning("its dead-letter queue %q does not exist; dead messages wait until it is created", name)
		case target.Delivery.GroupConcurrency != 0:
			warning("its dead-letter queue %q has a group concurrency, so its messages cannot be redriven", name)
		case target.Limits.MessageBytes != 0 && (own == 0 || own > target.Limits.MessageBytes):
			warning("its dead-letter queue %q takes bodies of at most %s; a larger dead message stays in this queue",
				name, wording.Size(target.Limits.MessageBytes))
		}
	}
	return all
}

// queueSpecOf returns the spec of a queue, the values of defaults, or the dead-letter route of a policy.
func queueSpecOf(it *adminclient.Resource) (spec control.QueueSpec) {
	switch policy := policyOf(it.Kind, it.Spec); {
	case it.Kind == control.KindQueue:
		spec = adminclient.As[control.Queue](it).Spec
	case it.Kind == control.KindQueueDefaults:
		spec = adminclient.As[control.QueueDefaults](it).Spec.Queue.Spec()
	case policy != nil && policy.Value.Definition["dead-letter-exchange"] != nil:
		keys := policy.Value.Definition
		prefix, _ := rabbitspec.PrefixOf(adminclient.As[control.Definition](it).Spec.VirtualHost) // the node has taken it
		spec.Delivery.DeadLetterExchange = prefix + cmp.Or(keys.Text("dead-letter-exchange"), control.DefaultExchange)
		spec.Delivery.DeadLetterRoutingKey = keys.Text("dead-letter-routing-key")
	}
	return spec
}
