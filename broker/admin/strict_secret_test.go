package admin

import (
	"strings"
	"testing"
)

func TestRefusalsOfABodyRepeatNoSecret(t *testing.T) {
	t.Parallel()
	for _, body := range []string{
		`{"spec":{"policy":{"password":ZQ}}}`,
		`{"spec":{"policy":{"password":"a\Zb"}}}`,
		`{"spec":{"policy":{"password":"a\uZZZZ"}}}`,
		`{"spec":{"address":"amqp://me:a"ZQ@host"}}`,
		`{"spec":"amqp://me:ZQ@host"}`,
		`"kind: Connector\nspec: {address: amqp://me:ZQ@host}"`,
	} {
		if err := unmarshal([]byte(body), new(ConnectorRequest)); err == nil || strings.Contains(err.Error(), "Z") {
			t.Errorf("%s: %v", body, err)
		}
	}
}
