package admin_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/internal/cluster/feature"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/virtual"
)

func TestRabbitMQAPIGivesNoCountUntilTheUpgrade(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, rig.AtVersion(feature.PolledCounts-1), inprocess.AdminPort,
			func(c *broker.Config) { c.RabbitMQAPI = true })
		c.MakeQueue("jobs", control.QueueSpec{Replicas: 3})
		poll := func() (status int, body string) {
			req, err := http.NewRequestWithContext(c.Ctx, http.MethodGet,
				"http://guest:guest@"+c.Nodes[0].AdminAddr().String()+"/api/queues/%2F/jobs", nil)
			c.Check(err)
			response, err := virtual.HTTP(nil).Do(req)
			c.Check(err)
			defer response.Body.Close()
			text, err := io.ReadAll(response.Body)
			c.Check(err)
			return response.StatusCode, string(text)
		}
		for i := range c.Nodes {
			if status, body := poll(); status != http.StatusServiceUnavailable || !strings.Contains(body, "cluster version 9") {
				t.Fatalf("with %d upgraded nodes: %d %s", i, status, body)
			}
			rig.SupportVersion(&c.Configs[i], control.MaxClusterVersion)
			c.Restart(i)
		}
		c.Until("the leader gives the count", func() bool {
			_, body := poll()
			return strings.Contains(body, `"messages":0,`)
		})
	})
}
