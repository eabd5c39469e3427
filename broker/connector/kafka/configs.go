package kafka

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The topic's configs that a connector reads.
const (
	configMinInSync = "min.insync.replicas"
	configUnclean   = "unclean.leader.election.enable"
	configMaxBytes  = "max.message.bytes"
	configCleanup   = "cleanup.policy"
)

// configs has the values that one broker reported. It is nil if the broker refused the request.
type configs map[string]config

type config struct {
	value string
	// inherited is set if the topic has no value of its own. The value is then the default of the broker that answered.
	// Other brokers and the controller may have other defaults.
	//
	// No broker reports the controller's default for unclean.leader.election.enable.
	inherited bool
}

// number returns a positive value, or 0 if there is none.
func (c configs) number(name string) int {
	n, err := strconv.ParseInt(c[name].value, 10, 32)
	if err != nil {
		return 0
	}
	return int(max(n, 0))
}

func (c configs) compacted() bool {
	return slices.ContainsFunc(strings.Split(c[configCleanup].value, ","), func(policy string) bool {
		return strings.TrimSpace(policy) == "compact"
	})
}

// readConfigs fails only if a later attempt may succeed. A network failure must not make a spec look overstated.
func (c *conn) readConfigs(ctx context.Context, broker kmsg.Requestor) (configs, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: c.topic,
		ConfigNames: []string{configMinInSync, configUnclean, configMaxBytes, configCleanup},
	}}
	resp, err := req.RequestWith(ctx, broker)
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
	for _, entry := range resp.Resources[0].Configs {
		if entry.Value != nil {
			found[entry.Name] = config{*entry.Value, entry.Source != kmsg.ConfigSourceDynamicTopicConfig}
		}
	}
	return found, nil
}

// readSinkConfigs returns the configs with the lowest min.insync.replicas of the leaders and their in-sync followers.
// A leader applies its own default to a topic that has no value, and a follower can lead before the next check.
func (c *conn) readSinkConfigs(ctx context.Context, l layout) (configs, error) {
	first, err := c.readConfigs(ctx, c.client)
	if err != nil || !first[configMinInSync].inherited || c.leaderAck {
		return first, err
	}
	leaders := slices.Sorted(maps.Values(l.leaders))
	brokers := slices.Compact(slices.Sorted(slices.Values(slices.Concat(leaders, l.inSync))))
	found, errs := make([]configs, len(brokers)), make([]error, len(brokers))
	var all sync.WaitGroup
	for i, id := range brokers {
		all.Go(func() { found[i], errs[i] = c.readConfigs(ctx, retrying{c.client.Broker(int(id))}) })
	}
	all.Wait()
	var answers []configs
	for i, id := range brokers {
		if errs[i] == nil {
			answers = append(answers, found[i])
		} else if slices.Contains(leaders, id) { // a follower that is down does not stop the sink
			return nil, errs[i]
		}
	}
	if len(answers) == 0 {
		return nil, c.explain("read the configs", kerr.LeaderNotAvailable)
	}
	return slices.MinFunc(answers, func(a, b configs) int {
		return cmp.Compare(a.number(configMinInSync), b.number(configMinInSync))
	}), nil
}

// retrying sends requests to one broker, with the client's retries.
type retrying struct{ *kgo.Broker }

func (b retrying) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return b.RetriableRequest(ctx, req)
}

// supports returns false if a broker answers that it does not know the request.
func (c *conn) supports(ctx context.Context, req kmsg.Request) bool {
	resp, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, c.client)
	if err != nil || resp.ErrorCode != 0 {
		return true
	}
	return slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == req.Key() })
}
