package status

import (
	"fmt"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// ReasonStoppedBindings is the reason of the notice about bindings whose creators have lost their permissions.
const ReasonStoppedBindings = "StoppedBindings"

// StoppedBindings describes the bindings of one exchange that route nothing, because none of their creators has the
// permissions.
type StoppedBindings struct {
	Exchange string
	Count    int
	First    string // describes one of them, and says why it is stopped
}

// StoppedBindingsOf returns the stopped bindings of those exchanges that have any.
func StoppedBindingsOf(s *control.State, exchanges []control.Exchange) (list []StoppedBindings) {
	for i := range exchanges {
		stopped := StoppedBindings{Exchange: exchanges[i].Metadata.Name}
		if why := exchanges[i].Status.AlternateStopped; why != "" {
			stopped.Count, stopped.First = 1, "its alternate exchange gets nothing: "+why
		}
		for b := range control.RoutesOf(s).Suspended(exchanges[i].Metadata.UID) {
			if stopped.Count++; stopped.Count == 1 {
				stopped.First = fmt.Sprintf("%s routes nothing: %s", DescribeBinding(b), s.WhyNotRouting(b)+", or unbind it")
			}
		}
		if stopped.Count > 0 {
			list = append(list, stopped)
		}
	}
	return list
}

// DescribeBinding names a binding in a sentence.
func DescribeBinding(b routing.Binding) string {
	kind := "queue"
	if b.Target.Exchange {
		kind = "exchange"
	}
	return fmt.Sprintf("the binding from %q to the %s %q with the key %q", b.Source.Name, kind, b.Target.Name, b.Key)
}

// stoppedNotices lists the exchanges that have stopped bindings. Their queues miss messages, so that is not healthy.
func (c *Cluster) stoppedNotices() (list []Notice) {
	for _, s := range c.Registry.Stopped {
		message := s.First
		if s.Count > 1 {
			message += fmt.Sprintf("; %d more are stopped, and `weida get bindings` lists them", s.Count-1)
		}
		list = append(list, Notice{
			Object: "exchange/" + s.Exchange, State: "stopped", Reason: ReasonStoppedBindings, Message: message,
			Unhealthy: true,
		})
	}
	return list
}
