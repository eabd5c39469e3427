package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/lists"
)

// saveRevocations copies the cluster's record of revoked secrets, unless the backup has no clients.
func (b *backupRun) saveRevocations(ctx context.Context) error {
	if len(b.Selection.Only) > 0 {
		return nil
	}
	list, err := b.api.Revocations(ctx, "")
	if err != nil {
		return err
	}
	return b.writer.Revocations(lists.Map(list, func(r control.Revocation) archive.Revocation {
		return archive.Revocation(r)
	}))
}

// remember adds the revocations of a backup to the cluster's.
func (r *restoreRun) remember(ctx context.Context, list []archive.Revocation) error {
	return r.api.Remember(ctx, lists.Map(list, func(r archive.Revocation) control.Revocation {
		return control.Revocation(r)
	}))
}

// review asks the node about the new resources that can do harm. It leaves out those with a revoked secret, so that the
// rest of a backup still loads, and notes the other harms.
func (p *restorePlanner) review(ctx context.Context, steps []*restoreStep) (kept []*restoreStep, _ error) {
	isSecret := func(h status.Harm) bool { return h.Kind == status.HarmSecret }
	reviewed := []control.Kind{control.KindClient, control.KindIssuer, control.KindDefinition}
	ctx = withInput(ctx, steps)
	together := p.reviewDefinitions(ctx, steps)
	for _, s := range steps {
		harms, isJudged := together[s]
		var err error
		if !isJudged && s.existing == nil && slices.Contains(reviewed, s.manifest.Kind) {
			harms, err = p.api.ReviewApply(ctx, s.manifest, adminclient.ChangeOptions{})
		}
		if apply.IsUnanswered(err) {
			return nil, s.failed(err)
		}
		texts := harm.Verdict{Harms: harms}.Sentences()
		if slices.ContainsFunc(harms, isSecret) && !p.Revive {
			p.skipped = append(p.skipped, Line{Kind: s.manifest.Kind, Name: s.manifest.Name, Result: "skipped", Notes: []string{
				strings.Join(texts, "; ") + "; --revive restores it",
			}})
			continue
		}
		s.harms = harms
		s.notes = append(s.notes, texts...)
		kept = append(kept, s)
	}
	return kept, nil
}

// withInput lets the restored policies reach the queues and exchanges of the backup.
func withInput(ctx context.Context, steps []*restoreStep) context.Context {
	return adminclient.WithInput(ctx, lists.Map(steps, func(s *restoreStep) *adminclient.Manifest { return s.manifest }))
}

// reviewDefinitions sorts the new definitions among the steps, and judges each after those before it. It returns
// nothing if the node cannot do that.
func (p *restorePlanner) reviewDefinitions(ctx context.Context, steps []*restoreStep) map[*restoreStep][]status.Harm {
	var places []int
	var all []*adminclient.Manifest
	stepOf := make(map[*adminclient.Manifest]*restoreStep)
	for i, s := range steps {
		if s.existing == nil && s.manifest.Kind == control.KindDefinition {
			places = append(places, i)
			all = append(all, s.manifest)
			stepOf[s.manifest] = s
		}
	}
	if len(all) < 2 {
		return nil
	}
	apply.SortDefinitions(all)
	for i, m := range all {
		steps[places[i]] = stepOf[m]
	}
	harms := make(map[*restoreStep][]status.Harm)
	reviews, _ := p.api.ReviewAll(ctx, all, adminclient.ChangeOptions{})
	for i, r := range reviews {
		harms[stepOf[all[i]]] = r.Harms
	}
	return harms
}

// notePolicies notes the policies of new queues that neither the cluster nor the backup has.
func (p *restorePlanner) notePolicies(steps []*restoreStep) {
	known := make(map[string]bool) // by type and name
	add := func(kind control.Kind, text json.RawMessage) {
		var spec control.DefinitionSpec
		if kind == control.KindDefinition && json.Unmarshal(text, &spec) == nil {
			known[spec.Type+" "+spec.Name] = true
		}
	}
	for _, it := range p.existing {
		add(it.Kind, it.Spec)
	}
	for _, s := range steps {
		add(s.manifest.Kind, s.manifest.Spec)
	}
	for _, s := range steps {
		var spec control.QueueSpec
		if s.queue == nil || s.existing != nil || json.Unmarshal(s.manifest.Spec, &spec) != nil {
			continue
		}
		record := spec.PolicyRecord()
		for i, name := range []string{record.Policy, record.OperatorPolicy} {
			if typ := control.PolicyType(i == 1); name != "" && !known[typ+" "+name] {
				s.note("its %s %s is missing; unless another policy matches, the cluster stores it for this name, with a "+
					"low priority", typ, wording.Word(name))
			}
		}
	}
}

// consent asks before steps that have harms.
func (r *restoreRun) consent(steps []*restoreStep) error {
	var lines []string
	for _, s := range steps {
		for _, h := range s.harms {
			if h.Kind != status.HarmSecret { // only Revive has kept those
				lines = append(lines, fmt.Sprintf("%s: %s", s.name(), wording.Printable(h.Text)))
			}
		}
	}
	if r.Yes {
		return nil
	}
	return terminal.Consent(lines, "Restore all the same?")
}
