package backup

import (
	"fmt"

	"weida/broker/control"
	"weida/internal/cluster/feature"
)

// checkMaxLength checks that a queue would drop none of its restored messages. A backup can exceed the maximum length
// of its own queue, because messages that were unsettled are restored as ready. held and heldBytes describe what the
// queue has already.
func (p *restorePlanner) checkMaxLength(s *restoreStep, policy *control.DeliveryPolicy, held, heldBytes uint64) error {
	if policy.MaxLength|policy.MaxLengthBytes == 0 || p.version >= feature.RestoredSurplus {
		return nil
	}
	var ready, bytes uint64
	if s.stored == 0 { // otherwise the queue holds messages of the backup
		ready, bytes = held, heldBytes-held*control.MessageOverhead
	}
	target := p.targetOf(s)
	for m, err := range s.queue.All() {
		if err != nil {
			return err
		}
		if sent := target.message(&m.Properties); sent.Delay == 0 && (sent.Restored == nil || sent.Restored.Dead == "") {
			ready, bytes = ready+1, bytes+uint64(m.Length)
		}
	}
	exceeded := func(field string, limit, need uint64) error {
		return fmt.Errorf("spec.delivery.%s is %d, and the backup needs %d, so the queue would drop messages; apply the "+
			"queue with a higher limit first", field, limit, need)
	}
	switch {
	case policy.MaxLength > 0 && ready > policy.MaxLength:
		return exceeded("maxLength", policy.MaxLength, ready)
	case policy.MaxLengthBytes > 0 && bytes > policy.MaxLengthBytes:
		return exceeded("maxLengthBytes", policy.MaxLengthBytes, bytes)
	}
	return nil
}
