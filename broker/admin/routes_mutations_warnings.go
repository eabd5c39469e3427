package admin

import (
	"fmt"
	"strings"

	"weida/broker/control"
	"weida/internal/rabbitspec"
)

// changeWarnings returns what a change of a queue's spec breaks, whether or not the queue has messages.
func changeWarnings(before, after *control.QueueSpec) (warnings []string) {
	var stated []string
	for _, a := range rabbitspec.Outdated(before, after) {
		stated = append(stated, a.Name+"="+a.Text)
	}
	if len(stated) > 0 {
		warnings = append(warnings, fmt.Sprintf("an AMQP declare that still states %q gets 406; if an application makes "+
			"one, add that to spec.acceptedArguments, in the application's spelling", strings.Join(stated, ", ")))
	}
	lived, lives := before.Lifetime, after.Lifetime
	if (lives.AutoDelete && !lived.AutoDelete) || (lives.Expires != 0 && lived.Expires == 0) {
		warnings = append(warnings, "once it is unused, it is deleted with its bindings and any history")
	}
	if was, now := &before.Delivery, &after.Delivery; was.KeepUnroutable && !now.KeepUnroutable {
		warnings = append(warnings, "without keepUnroutable, a message beyond its maximum length is deleted if no binding "+
			"matches its dead letter")
	}
	return warnings
}
