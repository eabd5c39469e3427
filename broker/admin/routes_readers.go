package admin

import (
	"cmp"
	"context"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/queue"
)

// readerRoutes returns the routes for the operator of a queue's readers. They need no adminMessages.
func (s *queueRoutes) readerRoutes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(s.readerDetails, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/reader-details", Needs: httpapi.ReadersViewer,
			Summary: "list the readers with and without a name, with their lags and holders",
		}),
		httpapi.JSON(s.closeReader, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/close-reader", Needs: httpapi.QueueAdmin,
			Summary: "close the reader that has a name; the stored position stays",
			Params:  []httpapi.Param{paramDryRun}, Body: status.CloseReaderRequest{},
		}),
		httpapi.JSON(s.historyOrigins, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/origins", Needs: httpapi.ReadersViewer,
			Summary: "list the queues whose cursors go on in this history, for a backup",
		}),
		httpapi.JSON(s.setHistoryOrigin, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/restored-from",
			Summary: "record the queue that a history is restored from, so that its cursors go on",
			Params:  []httpapi.Param{paramDryRun}, Body: status.HistoryOrigin{},
		}),
	}
}

func (s *queueRoutes) readerDetails(c *httpapi.Call) (status.ReaderDetails, error) {
	return askQueue(s, c, func(ctx context.Context, uid uint64) (status.ReaderDetails, error) {
		return s.node.Readers(ctx, uid, httpapi.ReadersQueryOf(c))
	})
}

func (s *queueRoutes) closeReader(c *httpapi.Call) (a status.CloseResponse, _ error) {
	c.Note("verb", "close")
	c.Note("kind", "reader")
	c.Note("name", c.Name)
	var r status.CloseReaderRequest
	dry, err := c.Flag("dryRun")
	if err := cmp.Or(err, readJSON(c, &r)); err != nil {
		return a, err
	}
	c.Note("reader", r.Name)
	if r.Name == "" {
		return a, httpapi.Bad("name is missing; give the name of a reader")
	}
	a, err = changeQueue(s, c, func(ctx context.Context, uid uint64) (status.CloseResponse, error) {
		return s.node.CloseReader(ctx, uid, r.Name, dry)
	})
	if err == nil {
		c.Note("closed", a.Description)
	}
	return a, err
}

func (s *queueRoutes) historyOrigins(c *httpapi.Call) (status.HistoryOrigins, error) {
	return askQueue(s, c, s.node.HistoryOrigins)
}

func (s *queueRoutes) setHistoryOrigin(c *httpapi.Call) (origin status.HistoryOrigin, _ error) {
	c.Note("verb", "restore")
	c.Note("name", c.Name)
	dry, err := c.Flag("dryRun")
	if err := cmp.Or(err, readJSON(c, &origin)); err != nil {
		return origin, err
	}
	if origin.UID == 0 {
		return origin, httpapi.Bad("uid is missing; give that of the queue that was backed up")
	}
	if !new(queue.HistoryOrigin(origin)).Valid() {
		return origin, httpapi.Bad("the generation is too high, or there are too many epochs")
	}
	return changeQueue(s, c, func(ctx context.Context, uid uint64) (status.HistoryOrigin, error) {
		return origin, s.node.SetHistoryOrigin(ctx, uid, origin, dry)
	})
}
