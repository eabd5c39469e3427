package nodefile

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Keys returns the keys that have a value, such as amqp.stopWait.
func (n *File) Keys() []string { return keysOf(reflect.ValueOf(*n), "") }

func keysOf(section reflect.Value, prefix string) (keys []string) {
	for field, value := range section.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if inner := reflect.Indirect(value); inner.Kind() == reflect.Struct {
			keys = append(keys, keysOf(inner, prefix+name+".")...)
		} else if !value.IsZero() {
			keys = append(keys, prefix+name)
		}
	}
	return keys
}

// Ignored returns a sentence for each valid setting that has no effect.
func (n *File) Ignored() (list []string) {
	if n.Scrub != nil && n.Scrub.Every < 0 {
		list = append(list, "scrub.every is negative; only a negative scrub.bytesPerSecond turns scrubbing off")
	}
	if n.ServesMessages() && n.Admin == "" {
		list = append(list, "adminMessages needs admin")
	}
	if n.AMQP != nil && n.AMQP.Listen == "" && *n.AMQP != (AMQP{}) {
		list = append(list, "the section amqp needs amqp.listen")
	}
	if n.Kafka.Listen == "" && n.Kafka.Advertise != "" {
		list = append(list, "kafka.advertise needs kafka.listen")
	}
	for i, e := range n.Trust {
		replaces := func(later TrustedKey) bool { return later.Fingerprint == e.Fingerprint && later.Role != e.Role }
		if slices.ContainsFunc(n.Trust[i+1:], replaces) {
			list = append(list, fmt.Sprintf("a later entry gives the key of trust[%d] another role", i))
		}
	}
	return list
}
