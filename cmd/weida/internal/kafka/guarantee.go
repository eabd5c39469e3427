package kafka

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// The topic's configs that a sink reads.
const (
	configMinInSync = "min.insync.replicas"
	configUnclean   = "unclean.leader.election.enable"
	configMaxBytes  = "max.message.bytes"
)

// configs has the values that Kafka reported. It is nil if Kafka refused the request.
type configs map[string]string

// number returns a positive value, or 0 if there is none.
func (c configs) number(name string) int {
	n, err := strconv.ParseInt(c[name], 10, 32)
	if err != nil {
		return 0
	}
	return int(max(n, 0))
}

// readConfigs fails only if a later attempt may succeed. A network failure must not make a spec look overstated.
func (c *conn) readConfigs(ctx context.Context) (configs, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: c.topic,
		ConfigNames: []string{configMinInSync, configUnclean, configMaxBytes},
	}}
	resp, err := req.RequestWith(ctx, c.client)
	if err == nil && len(resp.Resources) == 1 {
		err = kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	} else if err == nil {
		return nil, nil
	}
	if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
		return nil, nil
	}
	if err != nil {
		if !c.supports(ctx, req) {
			return nil, nil
		}
		return nil, c.explain("read the configs", err)
	}
	found := make(configs)
	for _, config := range resp.Resources[0].Configs {
		if config.Value != nil {
			found[config.Name] = *config.Value
		}
	}
	return found, nil
}

// supports returns false if a broker answers that it does not know the request.
func (c *conn) supports(ctx context.Context, req kmsg.Request) bool {
	resp, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, c.client)
	if err != nil || resp.ErrorCode != 0 {
		return true
	}
	for _, k := range resp.ApiKeys {
		if k.ApiKey == req.Key() {
			return true
		}
	}
	return false
}

// sinkGuarantee returns what a produce response certifies. Kafka never flushes before it answers.
func (r *remote) sinkGuarantee(l layout, c configs) driver.Guarantee {
	g := driver.Guarantee{Evidence: wire.Stored(wire.Written)}
	minInSync, unclean := c.number(configMinInSync), c[configUnclean]
	if n := min(minInSync, l.minReplicas, wire.ReplicasMax); n > 1 && !r.leaderAck {
		g.Evidence = wire.Replicated(uint32(n), wire.Written)
	}
	// With acks=1, a replica counts as in sync although it lacks confirmed records, so any election can lose them.
	behind := r.leaderAck && l.maxReplicas > 1
	if behind || unclean != "false" {
		g.Losses = []string{driver.LossUncleanElection}
	}

	acks := "all"
	if r.leaderAck {
		acks = "1"
	}
	g.Basis = fmt.Sprintf("acks=%s, replication factor %d, ", acks, l.minReplicas)
	if minInSync > 0 {
		g.Basis += fmt.Sprintf("%s=%d, ", configMinInSync, minInSync)
	} else {
		g.Basis += configMinInSync + " unknown and assumed 1, "
	}
	if unclean == "true" || unclean == "false" {
		g.Basis += configUnclean + "=" + unclean
	} else {
		g.Basis += configUnclean + " unknown and assumed true"
	}
	g.Basis += ", no flush"
	if behind {
		g.Basis += "; with acks=1, any new leader may lack confirmed records"
	}
	if c == nil {
		g.Basis += "; allow the user DescribeConfigs on the topic to let the connector find out"
	}
	return g
}
