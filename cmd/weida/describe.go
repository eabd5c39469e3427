package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/control/policyfield"
	"weida/cmd/weida/internal/remote"
)

func newDescribe() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "describe " + strings.Join(kinds.Texts(kinds.All, kinds.Row.Word), " NAME…|") + " NAME…",
		Short: "show the details of a resource",
		Long: "Shows the spec, status, conditions and placement of a resource. For a queue it also accounts for\n" +
			"every message, whether it is present or has left, and shows the age of the oldest one. It then says\n" +
			"why messages wait, and who holds them. A queue or an exchange is followed by its bindings.",
		Example:           "  weida describe queue orders\n  weida describe queue orders -o json",
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: completeTarget(false),
	}
	format := formatFlag(cmd, "text", "json", "yaml")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		form, err := format()
		if err != nil {
			return err
		}
		t, err := parseTarget(args)
		if err != nil {
			return err
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		items, ferr := fetchAll(cmd.Context(), a, t)
		if ferr != nil && len(items) == 0 {
			return ferr
		}
		if form != "text" {
			return errors.Join(printManifests(cmd, a, items, form), ferr)
		}
		var members map[string]string // the names of nodes, by fingerprint
		if slices.ContainsFunc(items, func(it *adminclient.Resource) bool { return len(it.Status.Placement) > 0 }) {
			members = remote.NodeNames(cmd.Context(), a)
		}
		for i, it := range items {
			if i > 0 {
				fmt.Println()
			}
			if err := describe(os.Stdout, it, members, time.Now()); err != nil {
				return err
			}
			warnOfNoAck(cmd, a, it)
			if err := errors.Join(showBacklog(cmd, a, it), showBindings(cmd, a, it)); err != nil {
				return err
			}
		}
		return ferr
	}
	return cmd
}

// sheet is a list of names and values in two columns.
type sheet struct{ w *tabwriter.Writer }

func (s sheet) row(name, format string, args ...any) {
	fmt.Fprintf(s.w, "  %s\t%s\n", name, wording.Visible(fmt.Sprintf(format, args...)))
}

// describe prints a resource as text. members maps node keys to names.
func describe(out io.Writer, it *adminclient.Resource, members map[string]string, now time.Time) error {
	s := sheet{tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)}
	if it.Kind == control.KindNode {
		return errors.Join(decoded("node", it.JSON, func(n status.Member) { s.node(it, n, now) }), s.w.Flush())
	}
	m := it.Metadata
	fmt.Fprintf(s.w, "%s %s\n", it.Kind, wording.Visible(m.Name))
	s.row("phase", "%s · generation %d, %s", phaseOf(it), m.Generation, generationState(it))
	s.row("version", "%d · uid %d · made %s (%s ago)", m.ResourceVersion, m.UID, when(m.CreationTimestamp),
		age(m.CreationTimestamp, now))
	if m.DeletionTimestamp != 0 {
		s.row("deletion", "asked for %s · %s", when(m.DeletionTimestamp), drainText(it))
	}
	var err error
	switch it.Kind {
	case control.KindClient:
		return errors.Join(decoded("spec", it.Spec, s.client), s.w.Flush())
	case control.KindExchange:
		describe := func(e control.Exchange) { s.exchange(e, it.Live) }
		return errors.Join(decoded("exchange", it.JSON, describe), s.w.Flush())
	case control.KindQueueDefaults:
		return errors.Join(decoded("spec", it.Spec, s.queueDefaults), s.w.Flush())
	case control.KindQuota:
		s.quota(adminclient.As[control.Quota](it))
		return s.w.Flush()
	case control.KindIssuer:
		return errors.Join(decoded("spec", it.Spec, s.issuer), s.w.Flush())
	case control.KindConnector:
		err = decoded("spec", it.Spec, func(spec control.ConnectorSpec) { s.connector(it, spec) })
	case control.KindPool:
		err = decoded("pool", it.JSON, s.pool)
	case control.KindQueue:
		err = decoded("spec", it.Spec, func(spec control.QueueSpec) { s.queue(it, spec) })
	default:
		for _, c := range kinds.Columns(it.Kind, it.JSON) {
			s.row(strings.ToLower(c.Heading), "%s", c.Value)
		}
		return s.w.Flush()
	}
	if err != nil {
		return err
	}
	for i, r := range it.Status.Placement {
		name := cmp.Or(members[r.Node], "node "+r.Node)
		s.row(onlyFirst(i, "placement"), "%s · disk %s · %s", name, r.Disk, roleOf(&r))
	}
	if it.Status.Step != control.Steady {
		s.row("", "its members are being changed: %s", it.Status.Step)
	}
	if len(it.Status.Placement) == 0 && adminclient.PoolOf(it.Spec) == "" {
		s.row("placement", "none yet")
	}
	for i, c := range it.Status.Conditions {
		s.row(onlyFirst(i, "conditions"), "%s", conditionText(it.Kind, c))
	}
	if len(it.Status.Conditions) == 0 {
		s.row("conditions", "none")
	}
	if it.Kind == control.KindConnector {
		s.activity(it)
	} else {
		s.live(it)
	}
	return s.w.Flush()
}

// decoded decodes a part of a resource and shows it.
func decoded[T any](part string, data []byte, show func(T)) error {
	var v T
	if err := json.Unmarshal(data, &v); err != nil {
		return fmt.Errorf("the %s cannot be decoded by this version of weida: %w; use -o json to see it", part, err)
	}
	show(v)
	return nil
}

// generationState says whether the latest spec has taken effect.
func generationState(it *adminclient.Resource) string {
	switch observed := it.Status.ObservedGeneration; {
	case observed >= it.Metadata.Generation:
		return "done"
	case observed == 0:
		return "not yet in effect"
	default:
		return fmt.Sprintf("not yet in effect; the last one in effect was %d", observed)
	}
}

// conditionText returns a condition as one line. A connector's errors have the type Group, although it has no group.
func conditionText(kind control.Kind, c control.Condition) string {
	if kind == control.KindConnector && c.Type == control.CondGroup {
		return c.Reason + ": " + c.Message
	}
	return fmt.Sprintf("%s (%s): %s", c.Type, c.Reason, c.Message)
}

// roleOf describes a replica's role and any pending change.
func roleOf(r *control.Replica) string {
	role := "replica"
	switch {
	case r.Owner:
		role = "owner"
	case r.Learner:
		role = "learner"
	}
	if r.Replica != 0 && !r.Owner {
		role += fmt.Sprintf(" %d", r.Replica)
	}
	switch {
	case r.Lost != "":
		role += ", lost: " + r.Lost
	case r.Next == control.Leaves:
		role += ", leaves"
	case r.Next == control.Rises:
		role += ", to be a voter"
	}
	return role
}

func onlyFirst(i int, name string) string {
	if i > 0 {
		return ""
	}
	return name
}

func (s sheet) queue(it *adminclient.Resource, spec control.QueueSpec) {
	s.row("spec", "replicas %d · durability %s · drain deadline %v", spec.Replicas, spec.Durability,
		time.Duration(spec.DrainDeadline))
	s.optional("pool", "%s, whose replicas and leader it shares", spec.Pool)
	l := spec.Limits
	rest := append([]string{limit(l.MessageBytes, wording.Size)}, plainFields(control.QueueSpec{Limits: l})...)
	s.row("limits", "messages %s · bytes %s · bytes of a message %s",
		limit(l.Messages, func(n uint64) string { return fmt.Sprint(n) }), limit(l.Bytes, wording.Size),
		strings.Join(rest, " · "))
	s.optional("compression", "%s", string(spec.Compression))
	s.policy(spec.Delivery)
	s.optional("keeps", "%s", retention(spec))
	s.optional("virtual host", "%s", spec.VirtualHost)
	if spec.OmitDeliveryCount {
		s.row("AMQP", "redeliveries have no x-delivery-count")
	}
	s.optional("no effect", "%s", spec.IgnoredArguments)
	s.optional("accepts", "%s", spec.AcceptedArguments)
	s.optional("policies", "%s", spec.Policies)
	s.optional("declared", "%s", spec.DeclaredArguments)
	if spec.PriorityLevels == 1 {
		s.row("priorities", "have no effect")
	} else if spec.PriorityLevels > 1 {
		s.row("priorities", "count up to %d", spec.PriorityLevels-1)
	}
	if spec.Restoring {
		s.row("restore", "is not complete; producers and readers wait for it")
	}
	s.lifetime(spec.Lifetime, spec.DeleteOnCancel)
	s.deduplication(spec.Deduplication, it.Live)
	s.takenDefaults(it.Status.Defaults, spec)
	s.untakenDefaults(adminclient.As[status.Queue](it).Status.UntakenDefaults)
	s.optional("set by", "client %s", it.Status.SetBy)
	s.pins(spec.Placement)
}

func (s sheet) pins(p control.PlacementSpec) {
	if len(p.Nodes) > 0 || p.PreferredLeader != "" {
		s.row("pinned to", "%s · preferred leader %s", strings.Join(p.Nodes, ", "), cmp.Or(p.PreferredLeader, "none"))
	}
}

// optional adds a row about a user's text, unless that is empty.
func (s sheet) optional(name, format, text string) {
	if text != "" {
		s.row(name, format, wording.Printable(text))
	}
}

// lifetime shows when a queue is deleted without a request.
func (s sheet) lifetime(l control.Lifetime, onCancel bool) {
	var parts []string
	if owner := l.Exclusive; owner.Node != "" {
		parts = append(parts, fmt.Sprintf("exclusive to connection %d of node %s", owner.Connection,
			wording.Printable(owner.Node)))
	}
	if l.AutoDelete {
		parts = append(parts, fmt.Sprintf("deleted %v after its last consumer has left", control.AutoDeleteAfter))
	}
	if l.AutoDelete && onCancel {
		parts = append(parts, "at once after a cancel or a close over AMQP")
	}
	if l.Expires != 0 {
		parts = append(parts, fmt.Sprint("deleted when unused for ", time.Duration(l.Expires)))
	}
	if len(parts) > 0 {
		s.row("lifetime", "%s", strings.Join(parts, " · "))
	}
}

// deduplication shows the idempotency keys of a queue that uses or bounds them. l may be nil.
func (s sheet) deduplication(spec control.Deduplication, l *status.Live) {
	used := l != nil && l.Keys|l.Repeats != 0
	if !used && spec == (control.Deduplication{}) {
		return
	}
	spec = spec.WithDefaults()
	line := fmt.Sprintf("at most %d idempotency keys, each for %v", spec.Keys, time.Duration(spec.Window))
	if used {
		line += fmt.Sprintf(" · %d remembered · %d repeats", l.Keys, l.Repeats)
	}
	s.row("keys", "%s", line)
	if used && l.KeyWindowSeconds != 0 {
		window := time.Duration(l.KeyWindowSeconds * float64(time.Second)).Round(time.Millisecond)
		s.row("", "! the number shortens the window to %v; a later repeat is stored again; raise deduplication.keys", window)
	}
}

func limit(n uint64, text func(uint64) string) string {
	if n == 0 {
		return "default"
	}
	return text(n)
}

// exchange describes an exchange. live is the state of the queue of a delayed one, or nil.
func (s sheet) exchange(e control.Exchange, live *status.Live) {
	s.row("type", "%s", e.Spec.Type)
	s.optional("hashes", "the header %s", e.Spec.HashHeader)
	s.optional("hashes", "the property %s", e.Spec.HashProperty)
	if e.Spec.Delayed {
		s.row("delayed", "a message waits for the milliseconds in its header x-delay")
	}
	if live != nil {
		s.row("waiting", "%d delayed + %d due · %d dropped without a route", live.Delayed, live.Dead, live.Dropped)
		s.optional("", "! %s", live.DeadLetterTrouble)
	}
	if e.Spec.AutoDelete {
		s.row("lifetime", "deleted with its last binding")
	}
	if e.Spec.Internal {
		s.row("internal", "only other exchanges and dead letters reach it")
	}
	s.optional("alternate", "exchange %s gets what no binding matches", e.Spec.AlternateExchange)
	if s.optional("", "! it gets nothing: %s", e.Status.AlternateStopped); e.Status.AlternateStopped == "" {
		s.optional("set by", "client %s", e.Status.SetBy)
	}
	s.optional("virtual host", "%s", e.Spec.VirtualHost)
	s.optional("no effect", "%s", e.Spec.IgnoredArguments)
	s.row("bindings", "%d lead from it", e.Status.Bindings)
}

func (s sheet) connector(it *adminclient.Resource, spec control.ConnectorSpec) {
	end := "queue " + spec.Queue
	if spec.Exchange != "" {
		end = "exchange " + spec.Exchange
	}
	s.row("spec", "%s %s · address %s · %s", spec.Protocol, spec.Direction, spec.Address, end)
	if spec.RoutingKey != "" {
		s.row("key", "%s", spec.RoutingKey)
	}
	s.row("evidence", "%s · loss %s", spec.Evidence, spec.Loss)
	s.optional("set by", "client %s", it.Status.SetBy)
	for i, name := range slices.Sorted(maps.Keys(spec.Policy)) {
		s.row(onlyFirst(i, "policy"), "%s: %s", name, spec.Policy[name])
	}
}

// node shows a member of the cluster.
func (s sheet) node(it *adminclient.Resource, n status.Member, now time.Time) {
	m, part := it.Metadata, "learner"
	if n.Status.Voter {
		part = "voter"
	}
	fmt.Fprintf(s.w, "%s %s\n", it.Kind, wording.Visible(m.Name))
	s.row("number", "%d · version %d · added %s ago", m.UID, m.ResourceVersion, age(m.CreationTimestamp, now))
	s.row("state", "%s · %s of the control group", n.Status.State, part)
	if n.Status.Zone != "" {
		s.row("zone", "%s", n.Status.Zone)
	}
	s.row("key", "%s", n.Spec.Fingerprint)
	s.row("address", "%s · admin %s", wording.OrDash(n.Spec.Address), wording.OrDash(n.Spec.Admin))
	s.row("disk", "%s · incarnation %d", wording.OrDash(n.Status.Disk), n.Status.Incarnation)
	switch {
	case n.Live == nil:
		s.row("groups", "not known")
	case !n.Live.Reached:
		s.row("groups", "not known: it does not answer: %s", n.Live.Why)
	default:
		s.row("groups", "%d replicas of queues · leads or owns %d groups", n.Live.Replicas, n.Live.Leads)
	}
	for i, c := range n.Status.Conditions {
		if c.Type != control.CondMembership { // the reasons of those add nothing to their messages
			c.Message = fmt.Sprintf("%s (%s): %s", c.Type, c.Reason, c.Message)
		}
		s.row(onlyFirst(i, "conditions"), "%s", c.Message)
	}
}

// live shows the counters of a running queue or pool.
func (s sheet) live(it *adminclient.Resource) {
	l := it.Live
	if l == nil {
		s.row("leader", "%s", cmp.Or(it.Leader, "none that answers"))
		s.row("messages", "not known: the %s's leader or owner did not answer; see `%s status`", adminclient.Word(it.Kind),
			wording.Self())
		return
	}
	s.row("leader", "%s · term %d", l.Leader, l.Term)
	if it.Kind == control.KindPool {
		s.poolLive(l)
		return
	}
	if l.Dormant {
		s.row("dormant", "its replicas are closed, and open at its next use")
	}
	s.row("messages", "%s", accountOf(l))
	if sum := l.Present() + l.Removed(); sum != l.In {
		s.row("", "! the counts add up to %d, not %d; this is a bug in weida, please report it", sum, l.In)
	}
	if l.Pause != nil {
		s.row("deliveries", "! %v", l.Pause)
	}
	if l.Present() > 0 {
		s.row("oldest", "%s", oldestAge(l))
	}
	if l.History != nil {
		s.history(l.History)
	}
	if l.MessageGroups > 0 {
		s.row("groups", "%d with messages · blocked among the ready messages: %d", l.MessageGroups, l.Blocked)
	}
	s.row("returned", "%d times a message was released%s", l.Released,
		wording.UnlessZero(" · %d times an ack timed out", l.TimedOut))
	onDisk := wording.Size(l.DiskBytes) + " on disk"
	if adminclient.PoolOf(it.Spec) != "" {
		onDisk = "stored in the log of its pool"
	}
	s.row("bytes", "%s of bodies · %s", wording.Size(l.Bytes), onDisk)
	s.row("used by", "%d subscriptions · %d consumers now · %d producers with an id", l.Subscriptions, l.Consumers,
		l.Producers)
	if l.StalledSeconds > 0 {
		s.row("stalled", "! its consumers have held messages and settled none for %v",
			time.Duration(l.StalledSeconds)*time.Second)
	}
	if l.Trouble != "" {
		s.row("trouble", "! it takes no messages: %s", l.Trouble)
	}
	s.optional("trouble", "! its dead messages wait: %s", l.DeadLetterTrouble)
	if d := l.DataLoss; d != nil {
		mark := "!"
		if d.Acknowledged == d.Count {
			mark = "acknowledged:"
		}
		s.row("data loss", "%s %s", mark, d.Summary())
		for _, e := range slices.Backward(d.Events[:max(len(d.Events)-1, 0)]) {
			s.row("", "  earlier: from offset %d on, before term %d", e.FromOffset, e.Term)
		}
	}
}

// retention says what a queue keeps for readers, or returns "".
func retention(spec control.QueueSpec) string {
	parts := plainFields(control.QueueSpec{History: spec.History, Stream: spec.Stream})
	if spec.Stream && spec.History == (control.HistoryLimits{}) {
		parts = slices.Insert(parts, 0, "history without a limit")
	}
	return strings.Join(parts, " · ")
}

func (s sheet) history(h *status.History) {
	if h.Messages == 0 {
		s.row("history", "empty · the next offset is %d", h.End)
	} else {
		s.row("history", "%s · offsets %d to %d · %s · oldest %s", wording.Amount(h.Messages, "message"), h.First, h.End-1,
			wording.Size(h.Bytes), roughSeconds(h.OldestAgeSeconds))
	}
	s.row("readers", "%d now · %d named%s%s", h.Connected, h.Named, wording.UnlessZero(" · highest lag %d", h.MaxLag),
		wording.UnlessZero(" · missed messages: %d", h.Missed))
}

// policy shows a queue's delivery policy, if it has one.
func (s sheet) policy(p control.DeliveryPolicy) {
	if p.IsZero() {
		return
	}
	var parts []string
	if p.MaxAttempts != 0 {
		parts = append(parts, fmt.Sprint("max attempts ", p.MaxAttempts))
	}
	if b := p.Backoff; b.Max > b.Initial {
		parts = append(parts, fmt.Sprintf("backoff %v, doubling up to %v", time.Duration(b.Initial), time.Duration(b.Max)))
	} else if b.Initial != 0 {
		parts = append(parts, fmt.Sprint("backoff ", time.Duration(b.Initial)))
	}
	if p.AckTimeout != 0 {
		parts = append(parts, fmt.Sprint("ack timeout ", time.Duration(p.AckTimeout)))
	}
	if p.TTL != 0 {
		parts = append(parts, fmt.Sprint("ttl ", time.Duration(p.TTL)))
	}
	parts = append(parts, plainFields(control.QueueSpec{Delivery: p})...)
	if p.SingleActiveConsumer {
		parts = append(parts, "single active consumer")
	}
	dead := "dead messages are removed"
	if p.DeadLetterQueue != "" {
		dead = "dead-letter queue " + wording.Printable(p.DeadLetterQueue)
	} else if p.DeadLetterExchange != "" {
		dead = "dead-letter exchange " + wording.Printable(p.DeadLetterExchange)
	}
	if key, fixed := p.DeadLetterKey(); fixed {
		dead += fmt.Sprintf(" with the routing key %q", key)
	}
	s.row("delivery", "%s", strings.Join(append(parts, dead), " · "))
}

// plainFields returns a phrase for each field of policyfield.All that a spec sets.
func plainFields(spec control.QueueSpec) (phrases []string) {
	for _, f := range policyfield.All {
		n := policyfield.At[control.QueueSpec](f.Path).Get(&spec)
		value := fmt.Sprint(n)
		if f.Kind == policyfield.Size {
			value = wording.Size(n)
		} else if f.Kind == policyfield.Duration {
			value = time.Duration(n).String()
		}
		phrase := f.Phrase
		if spec.Delivery.RejectPublish || spec.Delivery.RejectPublishDLX {
			phrase = strings.Replace(phrase, "drops the oldest beyond", "maximum length", 1)
		}
		if n != 0 {
			phrases = append(phrases, strings.Replace(phrase, "%s", value, 1))
		}
	}
	return phrases
}

// client shows a client's key and permissions.
func (s sheet) client(spec control.ClientSpec) {
	s.row("key", "%s", wording.OrDash(spec.Fingerprint))
	s.row("role", "%s", spec.Role)
	if spec.SeesStatus {
		s.row("sees", "the status of the cluster, as a viewer does")
	}
	s.row("publish", "%s", permissionList(spec, spec.Publish))
	s.row("consume", "%s", permissionList(spec, spec.Consume))
	s.row("admin", "%s", permissionList(spec, spec.Admin))
	if e := spec.Exchanges; listsExchanges(spec) {
		s.row("exchanges", "publish %s · consume %s · admin %s", permissionList(spec, e.Publish),
			permissionList(spec, e.Consume), permissionList(spec, e.Admin))
	}
	if spec.Limits != nil {
		s.row("limits", "%s, on each node", limitsText(*spec.Limits))
	}
	if len(spec.Tokens) > 0 {
		s.row("tokens", "%s", wording.TokenNames(spec.Tokens))
	}
	if n := len(spec.Passwords); n == 1 {
		s.row("password", "set")
	} else if n > 1 {
		s.row("password", "set; the former one is still valid")
	}
}

// accountOf says where each message of a queue is or went.
func accountOf(l *status.Live) string {
	return fmt.Sprintf("%d in = %d ready + %d unsettled", l.In, l.Ready, l.Unsettled) +
		wording.UnlessZero(" + %d delayed", l.Delayed) + wording.UnlessZero(" + %d dead", l.Dead) +
		fmt.Sprintf(" + out: %d accepted, %d rejected, %d purged", l.Accepted, l.Rejected, l.Purged) +
		wording.UnlessZero(", %d dead-lettered", l.DeadLettered) + wording.UnlessZero(", %d redriven", l.Redriven) +
		wording.UnlessZero(", %d expired", l.Expired) + wording.UnlessZero(", %d out of attempts", l.Exhausted) +
		wording.UnlessZero(", %d dropped", l.Dropped) + wording.UnlessZero(", %d only for readers", l.Streamed)
}

// phaseOf returns the phase to show. The stored phase of a paused connector is what its node reported last.
func phaseOf(it *adminclient.Resource) string {
	if it.Paused() {
		return "Paused"
	}
	return string(it.Status.Phase)
}

// activity shows the live state of a connector to another broker.
func (s sheet) activity(it *adminclient.Resource) {
	a := it.Activity
	if a == nil {
		var spec control.ConnectorSpec
		if json.Unmarshal(it.Spec, &spec) == nil && spec.Protocol != connector.Protocol {
			s.row("now", "not known: it has not started, or its node did not answer")
		}
		return
	}
	s.row("now", "%s on %s", wording.Printable(string(a.Phase)), wording.Printable(a.Node))
	if problem := unlistedProblem(it); problem != "" {
		s.row("", "%s", problem)
	}
	if a.Evidence == "" {
		s.row("found", "nothing yet: it has not connected to the other broker")
	} else {
		s.row("found", "evidence %s · loss %s", wording.Printable(a.Evidence), foundLoss(a))
		s.row("basis", "%s", wording.Printable(wording.OrDash(a.Basis)))
	}
	s.row("messages", "%d moved (%s) · %d rejected · %d duplicates dropped · %s since it started", a.Messages,
		wording.Size(a.Bytes), a.Rejected, a.Duplicates, wording.Amount(a.Attempts, "attempt"))
}

// unlistedProblem returns a connector's current error unless its conditions have it. They lack it while the control
// group has no majority.
func unlistedProblem(it *adminclient.Resource) string {
	a := it.Activity
	if a == nil || a.Reason == "" ||
		slices.ContainsFunc(it.Status.Conditions, func(c control.Condition) bool { return c.Reason == a.Reason }) {
		return ""
	}
	return wording.Printable(a.Reason) + ": " + wording.Printable(a.Message)
}

// foundLoss returns the found losses as a value of spec.loss.
func foundLoss(a *status.ConnectorActivity) string {
	return wording.Printable(cmp.Or(strings.Join(a.Losses, ","), connector.LossNone))
}
