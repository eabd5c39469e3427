//go:build system

package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (k *apacheKafka) createSingle(ctx context.Context, name string, configs map[string]string) error {
	return k.CreateTopic(ctx, name, configs, []int32{1, 2, 3})
}

func (k *apacheKafka) setPartitions(ctx context.Context, topic string, partitions int) error {
	added, err := k.Admin.UpdatePartitions(ctx, partitions, topic)
	if err := errors.Join(err, added.Error()); err != nil {
		return err
	}
	return k.awaitMetadata(func(m *kmsg.MetadataResponse) error {
		if n := len(m.Topics[0].Partitions); n != partitions {
			return fmt.Errorf("topic %s has %d partitions", topic, n)
		}
		return nil
	}, topic)
}

// changeLeaders puts each partition's leader last among its replicas, and has the first one elected.
func (k *apacheKafka) changeLeaders(ctx context.Context, topic string) error {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	before, err := req.RequestWith(ctx, k.raw)
	if err != nil {
		return err
	}
	var (
		order      kadm.AlterPartitionAssignmentsReq
		partitions kadm.TopicsSet
	)
	for _, p := range before.Topics[0].Partitions {
		others := slices.DeleteFunc(p.Replicas, func(id int32) bool { return id == p.Leader })
		order.Assign(topic, p.Partition, append(others, p.Leader))
		partitions.Add(topic, p.Partition)
	}
	altered, err := k.Admin.AlterPartitionAssignments(ctx, order)
	if err := errors.Join(err, altered.Error()); err != nil {
		return err
	}
	err = k.await(func(ctx context.Context) error {
		results, err := k.Admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, partitions)
		for _, r := range results[topic] {
			if !errors.Is(r.Err, kerr.ElectionNotNeeded) {
				err = errors.Join(err, r.Err)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	return k.AwaitPartitions(func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader == order[topic][p.Partition][0]
	}, topic)
}

func (k *apacheKafka) cleanLogs() {}

// resetOffsets runs the class of kafka-consumer-groups.sh.
func (k *apacheKafka) resetOffsets(ctx context.Context, group, topic string, offset int64) error {
	out, err := k.runClient(ctx, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "--group", group,
		"--topic", topic, "--reset-offsets", "--to-offset", strconv.FormatInt(offset, 10), "--execute")
	if err == nil && !strings.Contains(out, "NEW-OFFSET") { // the tool exits with 0 after some errors
		err = fmt.Errorf("the offsets were not reset:\n%s", out)
	}
	return err
}

// runClient runs a Java program that takes --bootstrap-server and --command-config, as Kafka's tools do.
func (k *apacheKafka) runClient(ctx context.Context, program string, args ...string) (string, error) {
	config := filepath.Join(sharedDir, uniqueName("client")+".properties")
	text := fmt.Appendf(nil, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"+
		"sasl.jaas.config=%s username=%q password=%q;\n", strings.TrimSuffix(scramModule, ";"), user, password)
	if err := os.WriteFile(config, text, 0o600); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*hang) // Java is slow to start on a loaded machine
	defer cancel()
	args = append([]string{
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", program,
		"--bootstrap-server", k.addr, "--command-config", config,
	}, args...)
	out, err := k.jars.java(ctx, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return string(out), err
}
