package kafkaquorum

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// metadata lists the brokers and the requested topics, each once. It never creates a topic.
func (s *snapshot) metadata(req *kmsg.MetadataRequest, via route) *kmsg.MetadataResponse {
	res := kmsg.NewPtrMetadataResponse()
	// Clients send DescribeQuorum to the controller. Every node answers it, and this one is known to be reachable.
	res.Version, res.Brokers, res.ControllerID = req.Version, s.brokers(via), s.Self
	// Kafka's Java client describes topics by id with this request, and looks their leaders up among its brokers.
	if slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.TopicID != [16]byte{} }) {
		res.Brokers = s.allBrokers(via, false)
	}
	if s.clusterID != "" {
		res.ClusterID = &s.clusterID
	}
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		for _, t := range s.topics {
			res.Topics = append(res.Topics, t.metadata())
		}
		return res
	}
	type key struct {
		name string
		id   [16]byte
	}
	seen := make(map[key]bool)
	for _, asked := range req.Topics {
		t, k, code := s.byID[asked.TopicID], key{id: asked.TopicID}, kerr.UnknownTopicID.Code
		if asked.TopicID == [16]byte{} && asked.Topic != nil {
			t, k, code = s.byName[*asked.Topic], key{name: *asked.Topic}, kerr.UnknownTopicOrPartition.Code
		}
		if seen[k] {
			continue
		}
		seen[k] = true
		if t != nil {
			res.Topics = append(res.Topics, t.metadata())
			continue
		}
		unknown := kmsg.NewMetadataResponseTopic()
		unknown.ErrorCode, unknown.Topic, unknown.TopicID = code, asked.Topic, asked.TopicID
		if unknown.Topic == nil && req.Version < 12 { // a null name is not allowed yet
			unknown.Topic = new("")
		}
		res.Topics = append(res.Topics, unknown)
	}
	return res
}

func (t *topic) metadata() kmsg.MetadataResponseTopic {
	p := kmsg.NewMetadataResponseTopicPartition()
	p.Leader, p.LeaderEpoch = t.Leader, t.Epoch
	p.Replicas, p.ISR, p.OfflineReplicas = t.Replicas, t.InSync, t.Offline
	if t.Leader < 0 {
		p.ErrorCode = kerr.LeaderNotAvailable.Code
	}
	m := kmsg.NewMetadataResponseTopic()
	m.Topic, m.TopicID, m.IsInternal = &t.name, t.id, t.name == controlTopic
	m.Partitions = []kmsg.MetadataResponseTopicPartition{p}
	return m
}
