package backup

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/cmd/weida/internal/archive"
)

// A source's position is in the producers of its queue, which a restore does not bring back. A restored source that
// reads by position therefore waits for the operator, who alone knows whether its origin is still the same.

// sourceProgress returns how far a source has filled one of the queues, or nil for any other resource. It precedes the
// copy of that queue, so every message up to the position is in the copy or settled.
func (b *backupRun) sourceProgress(ctx context.Context, it *adminclient.Resource, queues []*adminclient.Resource) (
	*archive.Progress, error,
) {
	spec := specOf[control.ConnectorSpec](it.Spec)
	if it.Kind != control.KindConnector || spec.Direction != "source" {
		return nil, nil
	}
	i := slices.IndexFunc(queues, func(q *adminclient.Resource) bool { return q.Metadata.Name == spec.Queue })
	if i < 0 || neverPlaced(queues[i]) {
		return nil, nil
	}
	producers, err := b.api.Users(ctx, spec.Queue, status.Producers)
	if err != nil {
		return nil, ctx.Err() // the position is unknown; the copy of the queue reports a lasting error
	}
	id := fmt.Sprint("connector-", it.Metadata.UID)
	producers = slices.DeleteFunc(producers, func(p adminclient.User) bool {
		hasPosition := strings.HasPrefix(p.ID, id+"-") || (p.ID == id && spec.Protocol == connector.Protocol)
		return !hasPosition || p.NextSeq <= 1
	})
	progress := &archive.Progress{Partitions: len(producers)}
	if len(producers) != 1 {
		return progress, nil
	}
	o := client.InventoryOptions{UID: queues[i].Metadata.UID, Producer: producers[0].ID}
	if inv, err := b.client.Inventory(ctx, spec.Queue, o); err == nil {
		progress.Position = max(inv.Missing, 1) - 1
	}
	return progress, ctx.Err()
}

// readsByPosition reports whether a new source of a spec would not go on where the original had ended.
func (p *restorePlanner) readsByPosition(spec *control.ConnectorSpec, saved *archive.Progress) bool {
	switch {
	case spec.Direction != "source", spec.Protocol == "amqp":
		return false
	case spec.Policy["group"] != "" || spec.Policy["consumer"] != "": // the other broker keeps the position
		return false
	case spec.Policy["startAt"] == "end", saved != nil && saved.Partitions > 0:
		return true
	case saved != nil && !p.filled[spec.Queue]: // it had stored nothing, not even during the backup
		return false
	}
	// A source of a RabbitMQ queue has no positions, and so must allow duplicates.
	return spec.Protocol != "rabbitmq" || !strings.Contains(spec.Loss, connector.LossDuplicates)
}

// holdSource makes a source wait for the operator. Where its protocol allows that, it will start at its position.
func holdSource(s *restoreStep, spec *control.ConnectorSpec) {
	if spec.Policy == nil {
		spec.Policy = make(map[string]string)
	}
	waited := spec.Policy["restored"] != ""
	spec.Policy["restored"] = "wait"
	s.note("it waits until you apply it without policy.restored")
	var position uint64
	if s.progress != nil {
		position = s.progress.Position
	}
	switch {
	case waited && position == 0 && spec.Policy["startAt"] != "":
		s.note("it was waiting during the backup too, with the policy.startAt %q; check that first", spec.Policy["startAt"])
	case position == 0 || spec.Protocol == "kafka":
		s.note("the backup does not have its position; set where it starts first, or it repeats or skips messages")
	case spec.Protocol == "jetstream":
		s.note("it had stored up to sequence %d when the backup began; name a consumer that starts after that", position)
	default:
		if spec.Protocol == connector.Protocol {
			position++ // lines count from 1, and offsets from 0
		}
		if set, err := strconv.ParseUint(spec.Policy["startAt"], 10, 64); err == nil && set > position {
			s.note("it was at %d when the backup began, and keeps its higher policy.startAt of %d", position, set)
			break
		}
		spec.Policy["startAt"] = strconv.FormatUint(position, 10)
		s.note("its policy.startAt is %d, where it was when the backup began; keep that if its origin is the same", position)
	}
}
