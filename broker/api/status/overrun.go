package status

import "fmt"

// ReasonOverrun is the reason of the notices about AMQP publishers without confirms that a limit has stopped, or whose
// messages it has cost. The cluster works as it is told to, so the notices do not make it unhealthy.
const ReasonOverrun = "Overrun"

// Overrun says what limits have recently done to the AMQP publishers without confirms on one node. It has either a
// client or a quota.
type Overrun struct {
	Client string `json:"client,omitempty"`
	// Stalled counts the client's connections that the node does not read now, because the debt is used up.
	Stalled int `json:"stalled,omitzero"`
	// Ended counts those that have ended in that state.
	Ended uint64 `json:"ended,omitzero"`

	Quota string `json:"quota,omitempty"`
	// Dropped counts the copies that the quota has refused to publishers of other teams.
	Dropped uint64 `json:"dropped,omitzero"`
}

// overrunNotices lists the overruns of all nodes.
func (c *Cluster) overrunNotices() (list []Notice) {
	for i := range c.Facts {
		add := func(object, state, message string) {
			list = append(list, Notice{
				Object: object, State: state, Reason: ReasonOverrun,
				Message: fmt.Sprintf("on node %s, %s", c.nameOf(&c.Facts[i]), message),
			})
		}
		for _, o := range c.Facts[i].Overruns {
			if o.Stalled > 0 {
				add("client/"+o.Client, "stalled", fmt.Sprintf("%d of its AMQP connections publish without confirms, and "+
					"have used up the debt of a quota or a rate; they lose messages if they end", o.Stalled))
			}
			if o.Ended > 0 {
				add("client/"+o.Client, "overrun", fmt.Sprintf("%d of its AMQP connections have ended while they were "+
					"stalled at a quota or a rate, and may have lost messages; turn on publisher confirms", o.Ended))
			}
			if o.Dropped > 0 {
				add("quota/"+o.Quota, "overrun", fmt.Sprintf("it had no room for %d copies from shared exchanges, "+
					"whose publishers have no confirms", o.Dropped))
			}
		}
	}
	return list
}
