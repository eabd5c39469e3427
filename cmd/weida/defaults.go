package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/lists"
)

func newApplyDefaults() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply-defaults [QUEUE…]",
		Short: "give existing queues their present defaults",
		Long: "Shows how the present QueueDefaults would change the named queues, or all queues, and then asks.\n" +
			"A value that came from defaults follows them, and an open field takes its default. A queue's own\n" +
			"values stay, and its replicas never decrease. A line with ! says how many of a queue's messages the\n" +
			"change will or may delete or dead-letter.",
		Example:           "  weida apply-defaults --dry-run\n  weida apply-defaults shop/orders --yes",
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	dry, cut := cmd.Flags().Bool("dry-run", false, "only show the difference"), cutHistoryFlag(cmd)
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		for _, name := range names {
			if _, err := a.Get(cmd.Context(), control.KindQueue, name); err != nil {
				return err
			}
		}
		u := defaultsUpdate{api: a, names: names, dry: *dry, yes: *yes, cut: *cut, refused: make(map[string]bool)}
		return u.run(cmd.Context())
	}
	return cmd
}

// defaultsUpdate is one run of `apply-defaults`.
type defaultsUpdate struct {
	api           *adminclient.Client
	names         []string // none: all queues
	dry, yes, cut bool
	refused       map[string]bool
}

// run works in rounds, because the update of a dead-letter queue can make more defaults fit the queues that name it.
func (u *defaultsUpdate) run(ctx context.Context) error {
	const roundsMax = 10
	r := &resultPrinter{out: os.Stdout}
	for round := 0; ; round++ {
		list, err := u.api.OutdatedQueues(ctx)
		if err != nil {
			return err
		}
		list = slices.DeleteFunc(list, func(q control.OutdatedQueue) bool {
			return u.refused[q.Name] || len(u.names) > 0 && !slices.Contains(u.names, q.Name)
		})
		switch {
		case len(list) == 0 && round == 0:
			fmt.Fprintln(os.Stderr, "no queue differs from its defaults")
			return nil
		case len(list) == 0:
			return r.end(ctx, 0)
		case round == roundsMax:
			return exit.Errorf(exit.Refused, "the queues or their defaults keep changing; run the command again")
		}
		for i := range list {
			printUpdate(&list[i], u.risks(ctx, &list[i]))
		}
		if u.dry {
			return nil
		}
		if err := terminal.Confirm(u.yes, "Change "+wording.Amount(uint64(len(list)), "queue")+"?"); err != nil {
			if round > 0 {
				return fmt.Errorf("%w in this round; the earlier changes stay", err)
			}
			return err
		}
		for i, q := range list {
			consent := adminclient.WithConsent(ctx)
			if q.Updated.KeepsLessHistory(q.Spec) && !u.cut { // every script has --yes here, so that is not enough for a history
				consent = ctx
			}
			it, err := u.api.UpdateQueue(consent, &list[i], adminclient.ChangeOptions{CutHistory: u.cut})
			if adminclient.HasCode(err, wire.Conflict, wire.BeingDeleted) {
				continue // the next round shows it as it is now
			}
			u.refused[q.Name] = err != nil
			if !r.print(control.KindQueue, q.Name, "configured", it, err) {
				return r.end(ctx, 0)
			}
		}
	}
}

// risks returns what an update would destroy or weaken.
func (u *defaultsUpdate) risks(ctx context.Context, q *control.OutdatedQueue) (risks []string) {
	m := adminclient.NewManifest(control.KindQueue, q.Name, q.Updated)
	harms, err := u.api.ReviewApply(ctx, m, adminclient.ChangeOptions{})
	if err != nil {
		risks = append(risks, "it is not known what this does to its messages: "+wording.Error(err))
	}
	for _, h := range harms {
		if h.Kind == status.HarmHistory && !u.cut {
			h.Text = "the change needs --cut-history, and then " + h.Text
		}
		risks = append(risks, h.Text)
	}
	return risks
}

// printUpdate prints each field that an update changes, and what the operator should know before it.
func printUpdate(q *control.OutdatedQueue, risks []string) {
	taken := cmp.Or(q.Defaults, new(control.TakenDefaults))
	lines := []string{wording.Resource(control.KindQueue, q.Name)}
	if taken.From != "" {
		lines[0] += ", from " + wording.Resource(control.KindQueueDefaults, taken.From)
	}
	before, after := specValues(q.Spec), specValues(q.Updated)
	both := maps.Clone(before)
	maps.Copy(both, after)
	for _, path := range slices.Sorted(maps.Keys(both)) {
		if before[path] != after[path] {
			lines = append(lines, fmt.Sprintf("  %s: %s -> %s", path, cmp.Or(before[path], "none"), cmp.Or(after[path], "none")))
		}
	}
	for _, l := range taken.LeftOut {
		lines = append(lines, fmt.Sprintf("  %s is left out: %s", l.Field, l.Why))
	}
	for _, text := range risks {
		lines = append(lines, "  ! "+text)
	}
	for _, line := range lines {
		fmt.Println(wording.Visible(line))
	}
}

// specValues returns the text of each field of a spec that is not zero, by its path.
func specValues(spec control.QueueSpec) map[string]string {
	values := make(map[string]string)
	var add func(path string, value json.RawMessage)
	add = func(path string, value json.RawMessage) {
		var fields map[string]json.RawMessage
		text := string(value)
		if json.Unmarshal(value, &fields) == nil {
			for name, field := range fields {
				add(strings.TrimPrefix(path+"."+name, "."), field)
			}
		} else if n, err := strconv.ParseUint(text, 10, 64); err != nil {
			_ = json.Unmarshal(value, &text) // any other value than a string stays JSON
			values[path] = text
		} else if n != 0 {
			if values[path] = text; strings.HasSuffix(strings.ToLower(path), "bytes") {
				values[path] = wording.Size(n)
			}
		}
	}
	encoded, _ := json.Marshal(spec) // every spec can be encoded
	add("", encoded)
	if first, doubles := values["delivery.backoff.initial"]; doubles {
		values["delivery.backoff"] = first + " doubling up to " + values["delivery.backoff.max"]
		values["delivery.backoff.initial"], values["delivery.backoff.max"] = "", ""
	}
	maps.DeleteFunc(values, func(_, text string) bool { return text == "" })
	return values
}

// defaultValues returns each value as its path and its text, in order of path.
func defaultValues(v control.DefaultValues) (list []string) {
	values := specValues(v.Spec())
	for _, path := range slices.Sorted(maps.Keys(values)) {
		if path != "drainDeadline" || v.DrainDeadline != 0 { // its zero has a text
			list = append(list, path+" "+values[path])
		}
	}
	return list
}

// allDefaultValues returns the values for queues, those for streams, and the pools.
func allDefaultValues(spec control.QueueDefaultsSpec) []string {
	list := defaultValues(spec.Queue)
	for _, value := range defaultValues(spec.Stream) {
		list = append(list, "stream."+value)
	}
	if len(spec.Pools) > 0 {
		list = append(list, "pools "+strings.Join(lists.Map(spec.Pools, wording.Word), " "))
	}
	return list
}

func (r *row) addQueueDefaults(it *adminclient.Resource, wide bool, created string) {
	spec := adminclient.As[control.QueueDefaults](it).Spec
	r.addColumns(it, wide, created)
	r.add("VALUES", wording.OrDash(strings.Join(allDefaultValues(spec), ", ")))
}

func (s sheet) queueDefaults(spec control.QueueDefaultsSpec) {
	s.row("match", "%s", spec.Match)
	values := allDefaultValues(spec)
	for i, value := range values {
		s.row(onlyFirst(i, "values"), "%s", value)
	}
	if len(values) == 0 {
		s.row("values", "none, so its queues take no defaults")
	}
}

// takenDefaults shows which values of a queue came from defaults. t may be nil.
func (s sheet) takenDefaults(t *control.TakenDefaults, spec control.QueueSpec) {
	if t == nil || t.From == "" {
		return
	}
	s.row("defaults", "from %s", wording.Resource(control.KindQueueDefaults, t.From))
	values := specValues(spec)
	for _, path := range t.Fields {
		s.row("", "  %s %s", path, values[path])
	}
	for _, l := range t.LeftOut {
		s.row("", "  %s is left out: %s", l.Field, l.Why)
	}
}

// untakenDefaults shows why a queue lacks values of the defaults that match it. t may be nil.
func (s sheet) untakenDefaults(t *control.TakenDefaults) {
	if t == nil {
		return
	}
	s.row("not taken", "from %s", wording.Resource(control.KindQueueDefaults, t.From))
	for _, l := range t.LeftOut {
		s.row("", "  %s: %s", l.Field, l.Why)
	}
}

// hintOutdatedQueues says that a change of defaults has left existing queues as they are.
func hintOutdatedQueues(ctx context.Context, a *adminclient.Client) {
	if list, err := a.OutdatedQueues(ctx); err == nil && len(list) > 0 {
		fmt.Fprintf(os.Stderr, "existing queues are not changed; `%s apply-defaults` shows the difference for %s\n",
			wording.Self(), wording.Amount(uint64(len(list)), "queue"))
	}
}
