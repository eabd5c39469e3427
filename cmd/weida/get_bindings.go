package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/remote"
)

// explainExchange adds a hint to the error for an unknown queue, if the name is that of an exchange.
func explainExchange(cmd *cobra.Command, queue string, err error) error {
	name := exchangeName(queue)
	if !adminclient.HasCode(err, wire.UnknownQueue) || !isExchange(cmd, name) {
		return err
	}
	hint := "it stores no messages, and `%s get exchange %s` shows the queues that are bound to it"
	if cmd.Name() == "pub" {
		hint = "publish to it with `%s pub --exchange %s`"
	}
	return fmt.Errorf("%w\n%s is an exchange; %s", err, wording.Printable(name),
		fmt.Sprintf(hint, wording.Self(), wording.ShellQuote(name)))
}

// isExchange reports whether the admin API shows an exchange of that name.
func isExchange(cmd *cobra.Command, name string) bool {
	a, err := adminOf(cmd)
	if err != nil || name == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), remote.LookupTimeout)
	defer cancel()
	me, err := a.Whoami(ctx)
	if err != nil {
		return false
	}
	permitted := slices.Concat(me.Exchanges.Publish, me.Exchanges.Consume, me.Exchanges.Admin)
	if me.Role == "client" && !control.Covers(permitted, name) {
		return false // the node would deny the request, and write that to the audit log
	}
	_, err = a.Exchange(ctx, name)
	return err == nil
}

// bindingsFrom returns the bindings whose source is a resource. An exchange that was deleted meanwhile has none.
func bindingsFrom(cmd *cobra.Command, a *adminclient.Client, it *adminclient.Resource) ([]status.BindingStatus, error) {
	if it.Kind != control.KindExchange || adminclient.As[control.Exchange](it).Status.Bindings == 0 {
		return nil, nil
	}
	list, err := a.Bindings(cmd.Context(), it.Metadata.Name, adminclient.ListOptions{})
	if adminclient.HasCode(err, wire.NoSuchResource) {
		return nil, nil
	}
	return list, err
}

// printManifests prints resources as JSON or YAML that `apply` takes. An exchange gets its bindings.
func printManifests(cmd *cobra.Command, a *adminclient.Client, items []*adminclient.Resource, form string) error {
	for i, it := range items {
		if it.Kind != control.KindExchange {
			continue
		}
		list, err := bindingsFrom(cmd, a, it)
		if err != nil {
			return err
		}
		if items[i], err = apply.WithBindings(it, list); err != nil {
			return err
		}
	}
	return printDocuments(items, form, func(it *adminclient.Resource) ([]byte, error) { return it.JSON, nil })
}

// showBindings prints the bindings from and to some queues or exchanges, if there are any.
func showBindings(cmd *cobra.Command, a *adminclient.Client, items ...*adminclient.Resource) error {
	var all []status.BindingStatus
	for _, it := range items {
		if it.Kind != control.KindQueue && it.Kind != control.KindExchange {
			continue
		}
		from, err := bindingsFrom(cmd, a, it)
		if err != nil {
			return err
		}
		to, err := a.BindingsTo(cmd.Context(), it.Kind, it.Metadata.Name)
		// The resource may be gone by now.
		if err != nil && !adminclient.HasCode(err, wire.NoSuchResource, wire.NotAllowed) {
			return err
		}
		listed := func(b status.BindingStatus) bool { // among the bindings from its source
			return slices.ContainsFunc(items, func(source *adminclient.Resource) bool {
				return source.Kind == control.KindExchange && source.Metadata.Name == b.Source
			})
		}
		all = append(append(all, from...), slices.DeleteFunc(to, listed)...)
	}
	if len(all) == 0 {
		return nil
	}
	return printBindings(os.Stdout, all)
}

func printBindings(out io.Writer, list []status.BindingStatus) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "\nSOURCE\tTARGET\tKEY\tCREATED BY\tROUTES")
	for _, b := range list {
		routes := "yes"
		if !b.Routes {
			routes = "no: " + wording.Printable(b.Why)
		}
		key := wording.Word(b.Key)
		if headers := apply.DescribeHeaders(b.Binding); headers != "" {
			key += " (" + headers + ")"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", wording.Resource(control.KindExchange, b.Source),
			wording.Resource(apply.TargetOf(b.Binding)), key,
			wording.OrDash(wording.Printable(strings.Join(b.CreatedBy, ","))), routes)
	}
	return w.Flush()
}
