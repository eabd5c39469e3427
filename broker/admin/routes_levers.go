package admin

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
)

// pauseMax limits the length of a pause that ends by itself.
const pauseMax = wire.DurationMax * time.Millisecond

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

func (s *queueRoutes) pause(c *httpapi.Call, verb string) (a status.PauseResponse, err error) {
	c.Note("verb", verb)
	c.Note("name", c.Name)
	length, lengthErr := c.Duration("for", pauseMax)
	dry, dryErr := c.Flag("dryRun")
	if err := cmp.Or(lengthErr, dryErr); err != nil {
		return a, err
	}
	if c.Given("for") && length == 0 {
		return a, httpapi.Bad("the parameter for is above 0s; without it, the pause lasts until a resume")
	}
	if exchange, _ := s.delayedExchangeOf(c.Name); exchange != "" && verb == "pause" {
		return a, httpapi.Refuse(http.StatusConflict, wire.Unsafe, "this queue belongs to the delayed exchange %s, whose "+
			"due messages a pause would not hold back; pause the queues that `weida describe exchange %s` lists",
			httpapi.Quoted(exchange), wording.ShellQuote(exchange))
	}
	r := status.PauseRequest{Resume: verb == "resume", For: length, DryRun: dry}
	if r.Resume && !dry {
		var q control.Queue
		s.node.ReadState(func(state *control.State) { q, _ = state.Queue(c.Name) })
		v, err := s.judge(c, harm.Change{Resume: &q})
		if err := cmp.Or(err, requireConsent(c, v.Harms)); err != nil {
			return a, err
		}
	}
	a, err = changeQueue(s, c, func(ctx context.Context, uid uint64) (status.PauseResponse, error) {
		return s.node.Pause(ctx, uid, r)
	})
	c.Audit.Unchanged = r.Resume && !a.WasPaused
	return a, err
}

func (s *queueRoutes) closeConsumer(c *httpapi.Call) (a status.CloseResponse, err error) {
	c.Note("verb", "close")
	c.Note("kind", "consumer")
	c.Note("name", c.Name)
	r, dry, err := readLever[status.CloseConsumerRequest](c)
	if err != nil {
		return a, err
	}
	if c.Note("holder", r.Holder); r.Holder == "" {
		return a, httpapi.Bad("holder is missing; give a subscription id, a consumer tag or an address")
	}
	var q control.Queue
	s.node.ReadState(func(state *control.State) { q, _ = state.Queue(c.Name) })
	return s.closeWithConsent(c, dry, q.Spec.Delivery, func(dry bool) (status.CloseResponse, error) {
		return changeQueue(s, c, func(ctx context.Context, uid uint64) (status.CloseResponse, error) {
			return s.node.CloseConsumer(ctx, uid, r, dry)
		})
	})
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

// refusedByLeader converts the error of askQueue.
func refusedByLeader(err error) *httpapi.Refusal {
	no := refusedByQueue(err, wire.Unsafe, wire.MessageUnavailable, wire.QueueFull, wire.QueueClosing, wire.QueueDeleted,
		wire.TooLarge, wire.OutOfRange, wire.BodyDamaged, wire.NoHistory)
	if no.Code == wire.BadRequest && no.Status == http.StatusServiceUnavailable {
		no.Status = http.StatusBadRequest
	}
	return no
}
