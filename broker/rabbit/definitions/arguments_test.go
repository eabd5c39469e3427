package definitions

import (
	"fmt"
	"strings"
	"testing"

	"weida/broker/rabbit/rabbitspec"
)

// Each argument that a declare knows changes an imported queue, or the import names it. So does a policy with its key.
func TestEveryArgumentIsImportedOrNamed(t *testing.T) {
	imported := func(arguments, policy string) string {
		r, err := Convert(fmt.Appendf(nil, `{"exchanges":[],"queues":[{"name":"q","vhost":"/","durable":true,`+
			`"type":"quorum","arguments":{%s}}],"policies":[{"name":"p","vhost":"/","pattern":"q","apply-to":"all",`+
			`"definition":{"expires":9000000%s}}]}`, arguments, policy), Options{Replicas: 3})
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(r.Queues, r.Others, r.Notes)
	}
	plain := imported("", "")
	for _, name := range append(rabbitspec.QueueArguments(), "x-unknown") {
		for _, value := range []string{"5", `"text"`, "true"} {
			if name != rabbitspec.QueueType && imported(fmt.Sprintf("%q:%s", name, value), "") == plain {
				t.Errorf("the argument %s=%s is lost without a note", name, value)
			}
			if imported("", fmt.Sprintf(",%q:%s", strings.TrimPrefix(name, "x-"), value)) == plain {
				t.Errorf("a policy with %s=%s is lost without a note", name, value)
			}
		}
	}
}
