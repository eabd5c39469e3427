package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
)

func newCreateQuota() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quota NAME --match PATTERN",
		Short: "create a quota",
		Long: "Limits the queues and exchanges whose names match, all together. Every matching quota applies.\n" +
			"A limit that is left out does not apply. To change a quota, apply its manifest.",
		Example: "  weida create quota shop --match 'shop/*' --queues 500 --bindings 5000 --bytes 200Gi",
		Args:    cobra.ExactArgs(1),
	}
	var spec control.QuotaSpec
	flags := cmd.Flags()
	flags.StringVar(&spec.Match, "match", "", "`PATTERN` of the names: a name, a prefix followed by *, or *@/")
	flags.Uint64Var(&spec.Queues, "queues", 0, "allow `N` queues and streams")
	flags.Uint64Var(&spec.Exchanges, "exchanges", 0, "allow `N` exchanges; 0 allows as many as --queues")
	flags.Uint64Var(&spec.Bindings, "bindings", 0, "allow `N` bindings that lead to the queues and exchanges")
	bytes := flags.String("bytes", "0", "allow messages and history of this `SIZE`")
	_ = cmd.MarkFlagRequired("match") // the flag exists
	o := putFlags(cmd, control.Create)
	return runWithOutput(cmd, func(args []string, asJSON bool) (err error) {
		if spec.Bytes, err = parseSize(*bytes); err != nil {
			return fmt.Errorf("--bytes: %w; nothing was changed", err)
		}
		return putAll(cmd, []*adminclient.Manifest{adminclient.NewManifest(control.KindQuota, args[0], spec)}, o(), asJSON)
	})
}

// quotaUse formats the use of one line against its limit. The event of a watch has no use.
func quotaUse(q *control.Quota, l status.QuotaLine) string {
	format := func(n uint64) string { return strconv.FormatUint(n, 10) }
	if l.What == "bytes" {
		format = wording.Size
	}
	used := "-"
	if q.Status.Used != nil {
		used = format(l.Used)
	}
	if l.Limit == 0 {
		return used
	}
	return used + " of " + format(l.Limit)
}

func (r *row) addQuota(it *adminclient.Resource, wide bool, created string) {
	q := adminclient.As[control.Quota](it)
	r.add("MATCH", q.Spec.Match)
	for _, l := range status.QuotaLines(q) {
		r.add(strings.ToUpper(l.What), quotaUse(q, l))
	}
	r.add("AGE", created)
	if wide {
		r.addVersions(it)
	}
}

func (s sheet) quota(q *control.Quota) {
	s.row("match", "%s", q.Spec.Match)
	for _, l := range status.QuotaLines(q) {
		if l.Limit == 0 {
			s.row(l.What, "%s · no limit", quotaUse(q, l))
		} else {
			s.row(l.What, "%s · %d %%", quotaUse(q, l), l.Percent())
		}
	}
}
