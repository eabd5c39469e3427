package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/internal/lists"
	"weida/internal/text/input/document"
)

func newGet() *cobra.Command {
	others := lists.Filter(kinds.All, func(k kinds.Row) bool { return k.Kind != control.KindQueue })
	cmd := &cobra.Command{
		Use: "get queues|queue NAME…|" + strings.Join(kinds.Texts(others, kinds.Row.Plural), "|") +
			"|all|subscriptions QUEUE|" +
			"producers QUEUE|connections [CLIENT]|consumers [QUEUE]|message-groups QUEUE [GROUP]|readers QUEUE|" +
			"limits [CLIENT]",
		Short: "list resources",
		Long: "Lists resources as a table, as one JSON object per line (-o json) or as YAML documents (-o yaml).\n" +
			"JSON and YAML output can be passed to `apply`. It includes the resource version, so a concurrent\n" +
			"change causes a conflict.\n\n" +
			"READY and UNSETTLED count messages; BYTES is the size of their bodies. A limit of 0 means the\n" +
			"default. --watch prints each change once, in order, until interrupted.\n\n" +
			"`get exchange NAME` also shows the bindings from and to the exchange.\n\n" +
			"`get subscriptions QUEUE` and `get producers QUEUE` show who uses a queue, and when each was last\n" +
			"active. They need the permission admin on the queue.\n\n" +
			"`get connections` and `get consumers` show who uses the AMQP listeners of all nodes.\n\n" +
			"`get limits` shows what the clients with limits use of each node. The role client sees its own.\n\n" +
			"`get message-groups QUEUE` shows the deepest message groups, and who holds each. It needs the\n" +
			"permission consume on the queue. So does `get readers QUEUE`, which shows the stored positions in\n" +
			"its history.",
		Example: "  weida get queues\n  weida get queues -o wide\n  weida get queue orders -o yaml\n" +
			"  weida get all -o json | jq -r .metadata.name\n  weida get queues --watch\n" +
			"  weida get exchange events\n  weida get subscriptions orders\n  weida get producers orders -o json\n" +
			"  weida get connections -o wide\n  weida get consumers orders\n  weida get message-groups jobs --oldest",
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: withListings(withUsers(completeTarget(true))),
	}
	format := formatFlag(cmd, "table", "wide", "json", "yaml")
	follow := cmd.Flags().BoolP("watch", "w", false, "keep running and print each change")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		form, err := format()
		if err != nil {
			return err
		}
		if k, ok := userKindOf(args[0]); ok {
			return getUsers(cmd, k, args[1:], form)
		}
		if isReaderWord(args[0]) {
			return getReaders(cmd, args[1:], form)
		}
		switch args[0] {
		case "message-group", messageGroupsWord:
			return getMessageGroups(cmd, args[1:], form)
		case "limit", limitsWord:
			return getLimits(cmd, args[1:], form)
		case "connection", "connections":
			return amqpConnections.get(cmd, args[1:], form)
		case "consumer", "consumers":
			return amqpConsumers.get(cmd, args[1:], form)
		}
		t, err := parseTarget(args)
		switch {
		case err != nil:
			return err
		case *follow && t.all:
			return errors.New("--watch needs a single resource kind; use `queues`, `pools`, `exchanges`, `connectors`, " +
				"`clients` or `nodes`")
		case *follow && form == "yaml":
			return errors.New("--watch does not support -o yaml; use a table or -o json")
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		if *follow {
			return watch(cmd.Context(), a, t, form)
		}
		items, ferr := fetchAll(cmd.Context(), a, t)
		if ferr != nil && len(items) == 0 {
			return ferr
		}
		if len(items) == 0 && (form == "table" || form == "wide") {
			sayEmpty(t)
			return nil
		}
		if form == "json" || form == "yaml" {
			return errors.Join(printManifests(cmd, a, items, form), ferr)
		}
		err = printTables(os.Stdout, items, form == "wide", time.Now())
		if err == nil && t.kind == control.KindExchange && len(t.names) > 0 {
			err = showBindings(cmd, a, items...)
		}
		return errors.Join(err, ferr)
	}
	return cmd
}

// sayEmpty prints that no resources of a kind exist, and how to create one.
func sayEmpty(t target) {
	first := t.kinds()[0]
	what := first.Plural()
	if t.all {
		what, first = "resources", kinds.Of(control.KindQueue)
	}
	fmt.Fprintf(os.Stderr, "there are no %s; create one with `%s %s`\n", what, wording.Self(),
		cmp.Or(first.Create, "apply -f FILE"))
}

// target is the set of resources that a command acts on.
type target struct {
	kind  control.Kind
	names []string // none: all of the kind
	all   bool     // of every kind
}

// kinds returns the kinds to list. "all" excludes nodes, because they cannot be applied.
func (t target) kinds() []kinds.Row {
	if t.all {
		return kinds.Applied
	}
	return []kinds.Row{kinds.Of(t.kind)}
}

// parseTarget reads `queue NAME…`, `queues`, `queue/NAME…` and `all`.
func parseTarget(args []string) (target, error) {
	forms := "use `queue NAME`, `queues`, `exchange NAME`, `exchanges`, `connector NAME`"
	for _, k := range kinds.All {
		if !strings.Contains(forms, k.Plural()) {
			forms += ", `" + k.Plural() + "`"
		}
	}
	forms += " or `all`"
	if len(args) == 0 {
		return target{}, fmt.Errorf("no resource specified; %s", forms)
	}
	if args[0] == "all" && len(args) == 1 {
		return target{all: true}, nil
	}
	for _, k := range kinds.All {
		if args[0] == k.Word() || args[0] == k.Plural() {
			return target{kind: k.Kind, names: args[1:]}, nil
		}
		if !strings.HasPrefix(args[0], k.Word()+"/") {
			continue
		}
		t := target{kind: k.Kind}
		for _, arg := range args {
			name, ok := strings.CutPrefix(arg, k.Word()+"/")
			if !ok || name == "" {
				return target{}, fmt.Errorf("%q is not of the form %s/NAME like the previous argument", arg, k.Word())
			}
			t.names = append(t.names, name)
		}
		return t, nil
	}
	if args[0] == "binding" || args[0] == "bindings" {
		return target{}, fmt.Errorf("bindings belong to their exchange; `%[1]s get exchange NAME` shows them, and "+
			"`%[1]s bind` and `%[1]s unbind` change them", wording.Self())
	}
	return target{}, fmt.Errorf("unknown resource kind %q; %s", args[0], cmp.Or(rabbitMQKinds[args[0]], forms))
}

// rabbitMQKinds says what takes the place of the things that RabbitMQ lists.
var rabbitMQKinds = map[string]string{
	"users":    "an application's login is a client",
	"vhosts":   "a virtual host is the prefix of names, as in shop/jobs",
	"policies": "each queue and exchange has its own spec, and `queuedefaults` fill in that of a new queue",
}

// fetchAll fetches the resources of t. It can return both an error and the items that were found.
func fetchAll(ctx context.Context, a *adminclient.Client, t target) (items []*adminclient.Resource, err error) {
	if t.all || len(t.names) == 0 {
		for _, k := range t.kinds() {
			some, err := a.List(ctx, k.Kind)
			if t.all && k.Kind != control.KindQueue && adminclient.HasCode(err, wire.NotAllowed) {
				continue // "all" is all that the key may see
			}
			if err != nil {
				return nil, err
			}
			items = append(items, some...)
		}
		return items, nil
	}
	worst := 0
	for _, name := range t.names {
		it, err := a.Get(ctx, t.kind, name)
		if err != nil {
			if len(t.names) == 1 || exit.Status(err) == exit.Unreachable {
				return items, err
			}
			fmt.Fprintf(os.Stderr, "%s: %s\n", wording.Resource(t.kind, name), wording.Error(err))
			worst = exit.Worse(worst, exit.Status(err))
			continue
		}
		items = append(items, it)
	}
	return items, exit.Silent(worst)
}

// printDocuments prints the JSON that encode returns for each item, in the format json or yaml.
func printDocuments[T any](items []T, form string, encode func(T) ([]byte, error)) error {
	for i, item := range items {
		text, err := encode(item)
		switch {
		case err != nil:
		case form == "json":
			text = fmt.Appendf(nil, "%s\n", wording.PrintableJSON(text))
		default:
			if i > 0 {
				fmt.Println("---")
			}
			text, err = document.FromJSON(text)
		}
		if err == nil {
			_, err = os.Stdout.Write(text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func marshal[T any](v T) ([]byte, error) { return json.Marshal(v) }

// watchLine is one change as JSON.
type watchLine struct {
	Type            status.EventType `json:"type"` // added, modified, deleted, or listed for the initial state
	ResourceVersion uint64           `json:"resourceVersion"`
	Object          json.RawMessage  `json:"object"`
}

// watch lists resources, then prints each change until interrupted.
func watch(ctx context.Context, a *adminclient.Client, t target, form string) error {
	w := &watcher{target: t, form: form, out: os.Stdout}
	return a.Watch(ctx, t.kind, w.print, func() {
		fmt.Fprintln(os.Stderr, "the watch history was compacted; listing the current state again")
	})
}

// watcher prints the events of a watch.
type watcher struct {
	target target
	form   string
	out    io.Writer
	headed bool
}

// print prints one change.
func (w *watcher) print(e adminclient.Event) error {
	if len(w.target.names) > 0 && !slices.Contains(w.target.names, e.Object.Metadata.Name) {
		return nil
	}
	if w.form == "json" {
		return wording.WriteJSON(w.out, watchLine{e.Type, e.Version, e.Object.JSON})
	}
	r := rowOf(e.Object, w.form == "wide", time.Now())
	if e.Object.Kind == control.KindClient {
		r.addExchangePermissions(e.Object)
	}
	tab := tabwriter.NewWriter(w.out, watchCell, 8, 2, ' ', 0)
	if !w.headed {
		fmt.Fprintln(tab, "CHANGE\tVERSION\t"+strings.Join(r.headings, "\t"))
		w.headed = true
	}
	fmt.Fprintf(tab, "%s\t%d\t%s\n", e.Type, e.Version, strings.Join(r.cells, "\t"))
	return tab.Flush()
}

// watchCell is the minimum column width, which aligns rows that are printed one at a time.
const watchCell = 12
