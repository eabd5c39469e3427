package kafka

import (
	"context"
	"errors"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// chooseSeed asks all brokers of the address at once, and keeps the first that answers as the client's seed. franz-go
// begins with a random seed, and one on a frozen or unplugged host would use up the time of the request.
func (c *conn) chooseSeed(ctx context.Context) (err error) {
	if len(c.brokers) == 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	type answer struct {
		addr string
		err  error
	}
	answers := make(chan answer, len(c.brokers))
	for i, seed := range c.client.SeedBrokers() {
		go func() {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all topics
			_, err := req.RequestWith(ctx, retrying{seed})
			answers <- answer{c.brokers[i], err}
		}()
	}
	for range c.brokers {
		a := <-answers
		if a.err == nil {
			return c.client.UpdateSeedBrokers(a.addr)
		}
		if err == nil || isSilence(err) && !isSilence(a.err) { // a refusal says more than a broker that is down
			err = a.err
		}
	}
	return c.explain("read the metadata", err)
}

// isSilence reports whether an error says that no broker answered.
func isSilence(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && (op.Op == "dial" || op.Timeout()) || errors.Is(err, context.DeadlineExceeded)
}
