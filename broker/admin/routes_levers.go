package admin

import (
	"cmp"
	"strconv"

	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/control"
)

// leverRoutes returns the routes that pause a queue, and close consumers and connections.
func (s *queueRoutes) leverRoutes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(func(c *httpapi.Call) (status.PauseResponse, error) { return s.pause(c, "pause") }, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/pause", Needs: httpapi.QueueAdmin,
			Summary: "stop the deliveries of a queue; publishes and settles go on",
			Params: []httpapi.Param{
				{Name: "for", Doc: "how long the pause lasts, such as 30m; until a resume by default"}, paramDryRun,
			},
		}),
		httpapi.JSON(func(c *httpapi.Call) (status.PauseResponse, error) { return s.pause(c, "resume") }, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/resume", Needs: httpapi.QueueAdmin,
			Summary: "end the pause of a queue", Params: []httpapi.Param{paramDryRun, paramYes},
		}),
		httpapi.JSON(s.closeConsumer, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/close-consumer", Needs: httpapi.QueueAdmin,
			Summary: "close a consumer; its messages return at once, and use no attempt",
			Params:  []httpapi.Param{paramDryRun, paramYes}, Body: status.CloseConsumerRequest{},
		}),
		s.closeConnectionRoute(),
	}
}

// closeWithConsent judges a dry run of a close before it makes the real one. policy is as in harm.ReturnOf.
func (s *queueRoutes) closeWithConsent(c *httpapi.Call, dry bool, policy control.DeliveryPolicy,
	run func(dry bool) (status.CloseResponse, error),
) (a status.CloseResponse, err error) {
	if !dry && !isInProcess(c) {
		if a, err = run(true); err != nil {
			return a, err
		}
		v, err := s.judge(c, harm.Change{Return: harm.ReturnOf(&a, policy)})
		if err := cmp.Or(err, requireConsent(c, v.Harms)); err != nil {
			return a, err
		}
	}
	if a, err = run(dry); err == nil {
		c.Note("closed", a.Description)
		c.Note("returned", strconv.FormatUint(a.Returned, 10))
	}
	return a, err
}

// readLever reads the body of a request that closes, removes or moves, and its parameter dryRun.
func readLever[T status.CloseConsumerRequest | status.CloseConnectionRequest | status.Selection](c *httpapi.Call) (
	body T, dry bool, err error,
) {
	if dry, err = c.Flag("dryRun"); err != nil {
		return body, false, err
	}
	err = readJSON(c, &body)
	return body, dry, err
}
