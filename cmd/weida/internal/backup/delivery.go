package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/exit"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/wording"
)

// This file holds what backup and restore do about headers, delays and dead letters.

// policyOf returns the delivery policy in a queue's spec. It is empty if this build cannot decode the spec.
func policyOf(spec json.RawMessage) control.DeliveryPolicy {
	return specOf[control.QueueSpec](spec).Delivery
}

// checkRedrives fails if messages were redriven or moved from a queue since before was listed. Such a message may have
// gone to a queue that was copied already, and be in no copy.
func (b *backupRun) checkRedrives(ctx context.Context, before []*adminclient.Resource) error {
	redriven := make(map[uint64]uint64) // by uid; a queue without counts is taken to have had none
	for _, it := range before {
		if it.Live != nil {
			redriven[it.Metadata.UID] = it.Live.Redriven
		} else if !neverPlaced(it) {
			redriven[it.Metadata.UID] = 0
		}
	}
	waiting := retrier{timeout: b.Timeout}
	return waiting.do(ctx, func() error {
		after, err := listWithDelays(ctx, b.api, control.KindQueue, adminclient.ListOptions{})
		for _, it := range after {
			n, copied := redriven[it.Metadata.UID]
			switch {
			case !copied || it.Status.Destroying:
			case it.Live == nil:
				err = &wire.Error{Code: wire.NotReady, Detail: fmt.Sprintf(
					"The leader of queue/%s does not tell whether messages were moved during the backup", it.Metadata.Name)}
			case it.Live.Redriven > n:
				return exit.Errorf(exit.Refused, "a redrive or a move took %s from queue/%s during the backup, which may "+
					"lack them; take the backup again", wording.Amount(it.Live.Redriven-n, "message"), it.Metadata.Name)
			default:
				delete(redriven, it.Metadata.UID)
			}
		}
		return err
	})
}

func propertiesOf(m *client.Exported) archive.Properties {
	p := archive.Properties{Headers: m.Headers, Delay: m.Delay, TTL: m.TTL}
	if b := m.Backup; b != nil {
		p.TTL, p.Age = time.Duration(b.OwnTTL)*time.Millisecond, time.Duration(b.Age)*time.Millisecond
		switch {
		case m.Headers.Get(wire.HeaderOriginQueue) == "":
		case b.UntrustedOrigin:
			p.Origin = archive.OriginUntrusted
		default:
			p.Origin = archive.OriginTrusted
		}
	}
	if m.Dead != "" {
		p.Delay, p.TTL, p.Dead, p.Attempts = 0, 0, m.Dead, m.Attempts
	}
	return p
}
