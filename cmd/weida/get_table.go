package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/kinds"
)

// printTables prints one table per kind, each followed by its problems.
func printTables(out io.Writer, items []*adminclient.Resource, wide bool, now time.Time) error {
	gap := ""
	for _, k := range kinds.All {
		some := slices.DeleteFunc(slices.Clone(items), func(it *adminclient.Resource) bool { return it.Kind != k.Kind })
		if len(some) == 0 {
			continue
		}
		fmt.Fprint(out, gap)
		gap = "\n"
		w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
		onExchanges := k.Kind == control.KindClient && slices.ContainsFunc(some, func(it *adminclient.Resource) bool {
			return listsExchanges(adminclient.As[control.Client](it).Spec)
		})
		temporary := slices.ContainsFunc(some, func(it *adminclient.Resource) bool { return lifetimeOf(it) != "" })
		kept := slices.ContainsFunc(some, func(it *adminclient.Resource) bool { return historyOf(it) != "" })
		pooled := slices.ContainsFunc(some, func(it *adminclient.Resource) bool { return adminclient.PoolOf(it.Spec) != "" })
		delayed := slices.ContainsFunc(some, func(q *adminclient.Resource) bool {
			return q.Live != nil && q.Live.Delayed > 0
		})
		dead := slices.ContainsFunc(some, func(q *adminclient.Resource) bool { return q.Live != nil && q.Live.Dead > 0 })
		for i, it := range some {
			r := rowOf(it, wide, now)
			if k.Kind == control.KindQueue {
				r.addCounts(it.Live, wide, delayed, dead)
			}
			if temporary {
				r.add("LIFETIME", wording.OrDash(lifetimeOf(it)))
			}
			if kept {
				r.add("HISTORY", wording.OrDash(historyOf(it)))
			}
			if pooled {
				r.add("POOL", wording.OrDash(adminclient.PoolOf(it.Spec)))
			}
			if onExchanges {
				r.addExchangePermissions(it)
			}
			if i == 0 {
				fmt.Fprintln(w, strings.Join(r.headings, "\t"))
			}
			fmt.Fprintln(w, strings.Join(r.cells, "\t"))
		}
		if err := w.Flush(); err != nil {
			return err
		}
		unseen := 0
		for _, it := range some {
			if it.Live != nil && it.Live.Trouble != "" {
				fmt.Fprintf(os.Stderr, "! %s/%s takes no messages: %s\n", k.Word(), wording.Visible(it.Metadata.Name),
					wording.Visible(it.Live.Trouble))
			}
			if it.Live != nil && it.Live.Pause != nil {
				fmt.Fprintf(os.Stderr, "! queue/%s has been %v\n", wording.Visible(it.Metadata.Name), it.Live.Pause)
			}
			if it.Live != nil && it.Live.DeadLetterTrouble != "" {
				fmt.Fprintf(os.Stderr, "! the dead messages of %s/%s wait: %s\n", k.Word(),
					wording.Visible(it.Metadata.Name), wording.Printable(it.Live.DeadLetterTrouble))
			}
			hasLeader := k.Kind == control.KindQueue || k.Kind == control.KindPool
			if hasLeader && it.Live == nil && it.Status.Phase == control.Ready {
				unseen++
			}
			warn(it)
			warnOfActivity(it)
		}
		if unseen > 0 {
			fmt.Fprintf(os.Stderr, "! the leader or owner of %d of these %s did not answer (shown as "+
				"dashes); see `%s status`\n",
				unseen, k.Noun, wording.Self())
		}
	}
	return nil
}

// row is the line of one resource in a table, with the heading of each cell.
type row struct{ headings, cells []string }

// add appends a cell.
func (r *row) add(heading string, value any) {
	r.headings, r.cells = append(r.headings, heading), append(r.cells, wording.Visible(fmt.Sprint(value)))
}

// addIf appends a cell that is a dash unless the value is known.
func (r *row) addIf(known bool, heading string, value any) {
	if !known {
		value = "-"
	}
	r.add(heading, value)
}

// rowOf returns the row of a resource. In a spec, fields that a later version changed stay empty.
func rowOf(it *adminclient.Resource, wide bool, now time.Time) *row {
	r := new(row)
	r.add("NAME", it.Metadata.Name)
	created := age(it.Metadata.CreationTimestamp, now)
	switch it.Kind {
	case control.KindQueue:
		r.addQueue(it, wide, created)
	case control.KindPool:
		r.addPool(it, wide, created)
	case control.KindConnector:
		r.addConnector(it, wide, created)
	case control.KindClient:
		r.addClient(it, wide, created)
	case control.KindQueueDefaults:
		r.addQueueDefaults(it, wide, created)
	case control.KindQuota:
		r.addQuota(it, wide, created)
	case control.KindNode:
		r.addNode(it, wide, created)
	default:
		r.addColumns(it, wide, created)
	}
	return r
}

func (r *row) addVersions(it *adminclient.Resource) {
	r.add("UID", it.Metadata.UID)
	r.add("GENERATION", it.Metadata.Generation)
	r.add("VERSION", it.Metadata.ResourceVersion)
}

func (r *row) addQueue(it *adminclient.Resource, wide bool, created string) {
	var spec control.QueueSpec
	_ = json.Unmarshal(it.Spec, &spec)
	known, live := it.Live != nil, cmp.Or(it.Live, new(status.Live))
	r.add("PHASE", it.Status.Phase)
	r.add("REPLICAS", spec.Replicas)
	r.add("DURABILITY", spec.Durability)
	r.addIf(known, "READY", live.Ready)
	r.addIf(known, "UNSETTLED", live.Unsettled)
	r.addIf(known, "BYTES", wording.Size(live.Bytes))
	r.add("AGE", created)
	if wide {
		r.add("LEADER", wording.OrDash(it.Leader))
		r.addIf(known, "TERM", live.Term)
		r.addVersions(it)
		r.addIf(known, "CONSUMERS", live.Consumers)
		r.addIf(known && spec.Pool == "", "ON DISK", wording.Size(live.DiskBytes))
	}
}

// addCounts appends the columns of a queue that a watch lacks. DELAYED and DEAD appear only if one of the queues has
// such messages. They come last, so that the other columns keep their positions.
func (r *row) addCounts(live *status.Live, wide, delayed, dead bool) {
	known, live := live != nil, cmp.Or(live, new(status.Live))
	if wide {
		r.add("OLDEST", oldestAge(live))
	}
	if delayed {
		r.addIf(known, "DELAYED", live.Delayed)
	}
	if dead {
		r.addIf(known, "DEAD", live.Dead)
	}
}

// historyOf returns the number of messages in a queue's history, or "".
func historyOf(it *adminclient.Resource) string {
	if it.Live == nil || it.Live.History == nil {
		return ""
	}
	return strconv.FormatUint(it.Live.History.Messages, 10)
}

// lifetimeOf returns the words for the lifetime of a queue or an exchange, or "".
func lifetimeOf(it *adminclient.Resource) string {
	var spec struct {
		Lifetime   control.Lifetime `json:"lifetime"`
		AutoDelete bool             `json:"autoDelete"`
	}
	_ = json.Unmarshal(it.Spec, &spec)
	var words []string
	if spec.Lifetime.Exclusive.Node != "" {
		words = append(words, "exclusive")
	}
	if spec.AutoDelete || spec.Lifetime.AutoDelete {
		words = append(words, "auto-delete")
	}
	if d := spec.Lifetime.Expires; d != 0 {
		words = append(words, fmt.Sprint("expires=", time.Duration(d)))
	}
	return strings.Join(words, ",")
}

// addColumns appends the columns that the table of kinds gives a resource.
func (r *row) addColumns(it *adminclient.Resource, wide bool, created string) {
	for _, c := range kinds.Columns(it.Kind, it.JSON) {
		r.add(c.Heading, c.Value)
	}
	r.add("AGE", created)
	if wide {
		r.addVersions(it)
	}
}

func (r *row) addConnector(it *adminclient.Resource, wide bool, created string) {
	var spec control.ConnectorSpec
	_ = json.Unmarshal(it.Spec, &spec)
	r.add("PHASE", phaseOf(it))
	r.add("PROTOCOL", spec.Protocol)
	r.add("DIRECTION", spec.Direction)
	r.add("QUEUE", cmp.Or(spec.Queue, "exchange/"+spec.Exchange))
	r.add("EVIDENCE", spec.Evidence)
	r.add("LOSS", spec.Loss)
	r.add("AGE", created)
	if wide {
		r.addVersions(it)
		r.add("ADDRESS", spec.Address)
		a := cmp.Or(it.Activity, new(status.ConnectorActivity))
		r.addIf(it.Activity != nil, "NODE", wording.Printable(a.Node))
		r.addIf(it.Activity != nil, "MESSAGES", a.Messages)
		r.addIf(a.Evidence != "", "FOUND EVIDENCE", wording.Printable(a.Evidence))
		r.addIf(a.Evidence != "", "FOUND LOSS", foundLoss(a))
		r.addIf(a.Evidence != "", "BASIS", wording.Printable(wording.OrDash(a.Basis)))
	}
}

func warnOfActivity(it *adminclient.Resource) {
	if problem := unlistedProblem(it); problem != "" {
		fmt.Fprintf(os.Stderr, "! connector/%s has stopped: %s\n", wording.Visible(it.Metadata.Name),
			wording.Visible(problem))
	}
}

func (r *row) addClient(it *adminclient.Resource, wide bool, created string) {
	var spec control.ClientSpec
	_ = json.Unmarshal(it.Spec, &spec)
	r.add("ROLE", spec.Role)
	r.add("PUBLISH", permissionList(spec, spec.Publish))
	r.add("CONSUME", permissionList(spec, spec.Consume))
	r.add("ADMIN", permissionList(spec, spec.Admin))
	r.add("AGE", created)
	if wide {
		r.addVersions(it)
		r.add("FINGERPRINT", wording.OrDash(spec.Fingerprint))
	}
}

func listsExchanges(spec control.ClientSpec) bool {
	return len(spec.Exchanges.Publish)+len(spec.Exchanges.Consume)+len(spec.Exchanges.Admin) > 0
}

// addExchangePermissions appends the last columns of a client, so that the others keep their positions.
func (r *row) addExchangePermissions(it *adminclient.Resource) {
	spec := adminclient.As[control.Client](it).Spec
	r.add("PUBLISH EXCHANGE", permissionList(spec, spec.Exchanges.Publish))
	r.add("CONSUME EXCHANGE", permissionList(spec, spec.Exchanges.Consume))
	r.add("ADMIN EXCHANGE", permissionList(spec, spec.Exchanges.Admin))
}

// permissionList formats the entries of one permission. It quotes an entry that could be taken for two, or for none.
func permissionList(spec control.ClientSpec, patterns []string) string {
	if spec.Role == control.AdminRole {
		return "*"
	}
	patterns = slices.Clone(patterns)
	for i, p := range patterns {
		if p == "-" || strings.ContainsAny(p, `, "`) {
			patterns[i] = strconv.Quote(p)
		}
	}
	return wording.OrDash(strings.Join(patterns, ","))
}

func (r *row) addNode(it *adminclient.Resource, wide bool, created string) {
	n := adminclient.As[status.Member](it)
	live := cmp.Or(n.Live, new(status.MemberLive))
	voter, answers := "learner", "no"
	if n.Status.Voter {
		voter = "voter"
	}
	if live.Reached {
		answers = "yes"
	}
	r.add("NUMBER", it.Metadata.UID)
	r.add("STATE", n.Status.State)
	r.add("CONTROL", voter)
	r.add("ADDRESS", wording.OrDash(n.Spec.Address))
	r.addIf(n.Live != nil, "ANSWERS", answers)
	r.addIf(live.Reached, "REPLICAS", live.Replicas)
	r.addIf(live.Reached, "LEADS", live.Leads)
	r.add("AGE", created)
	if wide {
		r.add("ADMIN", wording.OrDash(n.Spec.Admin))
		r.add("FINGERPRINT", n.Spec.Fingerprint)
		r.add("DISK", wording.OrDash(n.Status.Disk))
		r.add("INCARNATION", n.Status.Incarnation)
		r.add("VERSION", it.Metadata.ResourceVersion)
		r.add("ZONE", wording.OrDash(n.Status.Zone))
	}
	r.addIf(live.Build.Version != "", "BUILD", live.Build.Version)
}

// oldestAge formats the age of a queue's oldest message. It is a dash if there is none, or if its age is not known.
func oldestAge(l *status.Live) string {
	if l.OldestAgeSeconds == 0 {
		return "-"
	}
	return roughSeconds(l.OldestAgeSeconds)
}

func roughSeconds(seconds float64) string {
	return roughly(time.Duration(seconds * float64(time.Second)))
}

// age formats the time since a Unix timestamp in milliseconds.
func age(ms int64, now time.Time) string {
	if ms == 0 {
		return "-"
	}
	return roughly(max(now.Sub(time.UnixMilli(ms)), 0))
}

// roughly formats a duration in whole seconds, minutes, hours or days.
func roughly(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}

// when formats a Unix timestamp in milliseconds, in UTC.
func when(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05 MST") }
