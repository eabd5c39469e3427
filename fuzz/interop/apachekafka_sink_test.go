//go:build system

package interop

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

const (
	minInSync     = "min.insync.replicas"
	uncleanEnable = "unclean.leader.election.enable"

	messageUnfit driver.Reason = "MessageUnfit"
)

// kafkaSink is a sink to a topic of Apache Kafka.
type kafkaSink struct {
	*flow
	k *apacheKafka
}

// newKafkaSink creates a queue and a topic with one partition for each list of replicas. It does not apply the
// connector.
func (r *rig) newKafkaSink(k *apacheKafka, configs map[string]string, replicas ...[]int32) kafkaSink {
	r.t.Helper()
	s := kafkaSink{r.newFlow(k, sink), k}
	r.createQueue(s.spec.Queue, control.QueueSpec{})
	r.must(k.CreateTopic(r.ctx, s.remote, configs, replicas...))
	return s
}

// safeConfigs returns the configs that prove the usual spec of a sink, and further ones as pairs of name and value.
func safeConfigs(pairs ...string) map[string]string {
	configs := map[string]string{minInSync: "2", uncleanEnable: "false"}
	for pair := range slices.Chunk(pairs, 2) {
		configs[pair[0]] = pair[1]
	}
	return configs
}

// pass feeds the numbered messages, and waits until the sink has moved all up to them.
func (s kafkaSink) pass(from, to int) {
	s.t.Helper()
	s.feed(numbered(from, to))
	s.within("the sink has moved the messages", s.hasMoved(to))
}

// stopped waits until the sink is Degraded with a reason and a text, and checks how many messages it has moved.
func (s kafkaSink) stopped(reason driver.Reason, text string, moved int) {
	s.t.Helper()
	s.within(fmt.Sprintf("%s says %q", s.name, text), func() error {
		if a := s.degraded(reason).Activity; !strings.Contains(a.Message, text) {
			return fmt.Errorf("%+v", a)
		}
		return nil
	})
	if now := s.movedNow(); now != moved {
		s.t.Errorf("%s has moved %d messages, want %d", s.name, now, moved)
	}
}

// awaitBasis waits until the basis in the sink's status contains a text.
func (s kafkaSink) awaitBasis(text string) {
	s.t.Helper()
	s.within(fmt.Sprintf("the basis says %q", text), func() error {
		now, err := s.state()
		if err == nil && !strings.Contains(now.Activity.Basis, text) {
			err = fmt.Errorf("%+v", now.Activity)
		}
		return err
	})
}

// records returns all records that the topic has now.
func (s kafkaSink) records() (list []*kgo.Record) {
	s.t.Helper()
	var left int64
	s.must(s.k.await(func(ctx context.Context) error {
		ends, err := s.k.Admin.ListEndOffsets(ctx, s.remote)
		if err != nil {
			return err
		}
		left = 0
		ends.Each(func(o kadm.ListedOffset) { left += o.Offset })
		return ends.Error()
	}))
	s.step("read "+s.remote, func(ctx context.Context) error {
		c, err := s.k.client(kgo.ConsumeTopics(s.remote))
		if err != nil {
			return err
		}
		defer c.Close()
		for int64(len(list)) < left {
			fetches := c.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			list = append(list, fetches.Records()...)
		}
		return nil
	})
	return list
}

// holds checks that the topic has exactly these messages, apart from repeats. The first arrivals of each key must be in
// order, and a repeat must have the id of its first arrival.
func (s kafkaSink) holds(want []message) {
	s.t.Helper()
	got, wanted, ids := make(map[string][]string), make(map[string][]string), make(map[string]string)
	for _, r := range s.records() {
		id, body := string(r.Headers[len(r.Headers)-1].Value), string(r.Value)
		if first, repeat := ids[body]; !repeat {
			ids[body], got[string(r.Key)] = id, append(got[string(r.Key)], body)
		} else if id != first {
			s.t.Errorf("%.8q has the ids %s and %s", body, first, id)
		}
	}
	for _, m := range want {
		wanted[m.Key] = append(wanted[m.Key], string(m.Body))
	}
	slices.Sort(got[""]) // messages without a key have no order
	slices.Sort(wanted[""])
	if !maps.EqualFunc(got, wanted, slices.Equal) {
		s.t.Errorf("topic %s has %d messages, want %d:\n%.8q\nwant\n%.8q", s.remote, len(ids), len(want), got, wanted)
	}
}

// keyed returns numbered messages that share 20 keys of several lengths.
func keyed(from, to int) []message {
	list := numbered(from, to)
	for i := range list {
		n := (from + i) % 20
		list[i].Key = fmt.Sprint(n, strings.Repeat("ü", n%3), strings.Repeat("k", n%4))
	}
	return list
}

func TestApacheKafkaSinkUnderKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	underKills(t, useApacheKafkaAlone(t), sink)
}

// A source and a sink run together with a small window. In the long run, they make thousands of requests, after which
// Java has compiled the brokers' path of a request.
func TestApacheKafkaRelayAndRate(t *testing.T) {
	tier.Long(t)
	if !long {
		t.Parallel()
	}
	k, r := useApacheKafkaAlone(t), newRig(t, 1)
	in := r.newFlow(k, source)
	out := r.flowBetween(k, sink, in.spec.Queue, uniqueName("relayed"))
	in.create(control.QueueSpec{})
	out.createRemote()
	n := messageCount() / 2
	in.feed(numbered(0, n))
	for _, f := range []*flow{in, out} {
		f.spec.Policy["window"] = "8"
		f.apply()
	}
	r.poll(checkPause, "the sink has moved the messages", out.hasMoved(n))
	out.arrived(n)
	r.must(r.Nodes[0].Stop())
	rateBesideBareClient(t, k, source)
	rateBesideBareClient(t, k, sink)
}

// The leader of a partition freezes, and stays in the spec's address.
func TestApacheKafkaSinkKeepsOrderAcrossLeaders(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafkaAlone(t), newRig(t, 1)
	s := r.newKafkaSink(k, safeConfigs(), []int32{1, 2, 3}, []int32{2, 3, 1})
	s.spec.Policy["window"] = "8"
	list := keyed(0, 2000)
	s.feed(list)
	s.apply()
	s.midFlow("a partition's leader", 100, len(list))
	r.must(k.Pause(1))
	r.within("the sink has moved the messages", s.hasMoved(len(list)))
	r.must(k.repair())
	s.holds(list)
}

func TestApacheKafkaSinkUnfitMessages(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	noise := make([]byte, 32<<10) // it does not compress
	_, _ = rand.Read(noise)
	for _, c := range []struct {
		configs map[string]string
		unfit   message
		cause   string
	}{
		{safeConfigs("max.message.bytes", "20000"), message{Key: "large", Body: noise}, "max.message.bytes"},
		// The broker decompresses this batch, and applies its limit again.
		{
			safeConfigs("max.message.bytes", "20000", "compression.type", "uncompressed"),
			message{Key: "large", Body: make([]byte, len(noise))},
			"max.message.bytes",
		},
		{safeConfigs("cleanup.policy", "compact"), message{Body: []byte("no key")}, driver.HeaderKey},
	} {
		s := r.newKafkaSink(k, c.configs, []int32{1, 2, 3}, []int32{2, 3, 1})
		fit := keyed(0, 200)
		if c.configs["compression.type"] == "" { // the limit applies after compression
			fit[50].Body = bytes.Repeat([]byte("x"), 100_000)
		}
		s.feed(slices.Insert(slices.Clone(fit), 100, c.unfit))
		s.apply()
		if a := s.degraded(messageUnfit).Activity; !strings.Contains(a.Message, c.cause) || a.Rejected != 0 {
			t.Errorf("the sink has stopped with %+v", a)
		}
		if c.configs["cleanup.policy"] != "" {
			s.awaitBasis("the topic is compacted")
		}
		s.spec.Loss += ",unfit"
		s.apply()
		r.within("one message is rejected", func() error {
			now, err := s.state()
			if err == nil && now.Activity.Rejected != 1 {
				err = fmt.Errorf("%+v", now.Activity)
			}
			return err
		})
		r.within("the other messages have moved", s.hasMoved(len(fit)))
		s.holds(fit)
	}
}

func TestApacheKafkaSinkUsesNewPartitions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	s := r.newKafkaSink(k, safeConfigs(), []int32{1, 2, 3})
	s.apply()
	s.pass(0, 20)
	added, err := k.Admin.CreatePartitions(r.ctx, 2, s.remote)
	r.must(err)
	r.must(added.Error())
	r.must(k.awaitMetadata(func(m *kmsg.MetadataResponse) error {
		if n := len(m.Topics[0].Partitions); n != 3 {
			return fmt.Errorf("the topic has %d partitions", n)
		}
		return nil
	}, s.remote))
	n := 20
	r.poll(checkPause, "every partition has records", func() error {
		s.feed(keyed(n, n+20))
		n += 20
		r.within("the sink has moved the messages", s.hasMoved(n))
		used := make(map[int32]bool)
		for _, record := range s.records() {
			used[record.Partition] = true
		}
		if len(used) < 3 {
			return fmt.Errorf("the sink has used %v", used)
		}
		return nil
	})
	s.arrived(n)
}

// A new topic of the same name gets no message before the sink has read its configs.
func TestApacheKafkaSinkAfterTopicIsCreatedAgain(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	s := r.newKafkaSink(k, safeConfigs(), []int32{1, 2, 3})
	remove := func() {
		_, err := k.Admin.DeleteTopic(r.ctx, s.remote)
		r.must(err)
		r.must(k.awaitMetadata(func(m *kmsg.MetadataResponse) error {
			if m.Topics[0].ErrorCode == 0 {
				return fmt.Errorf("topic %s exists", s.remote)
			}
			return nil
		}, s.remote))
	}
	s.apply()
	s.pass(0, 10)
	remove()
	r.must(k.CreateTopic(r.ctx, s.remote, safeConfigs(minInSync, "1"), []int32{1, 2, 3}))
	s.feed(numbered(10, 20))
	s.stopped(evidenceOverstated, minInSync+"=1", 10)
	s.holds(nil)

	remove()
	s.stopped(driver.NotFound, "create the topic", 10) // the brokers would create a topic for a client that allows it
	r.must(k.Create(r.ctx, s.remote))
	s.pass(20, 30)
	s.holds(numbered(10, 30))
	s.hasLostNothing()
}

func TestApacheKafkaSinkWithTLSAndSCRAM(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	r.writeCredential("credentials/ca.pem", k.Certificate)
	r.writeCredential("credentials/wrong", wrongPassword)
	for _, mechanism := range []string{"scram-sha-256", "scram-sha-512"} {
		s := r.newKafkaSink(k, safeConfigs(), []int32{1, 2, 3}, []int32{2, 3, 1})
		s.feed(keyed(0, 40))
		s.spec.Address, s.spec.Policy["sasl"] = "kafkas://"+k.TLSAddr, mechanism
		s.apply()
		s.stopped(driver.CredentialsWrong, "policy.caFile", 0)
		s.spec.Policy["caFile"], s.spec.Policy["passwordFile"] = "credentials/ca.pem", "credentials/wrong"
		s.apply()
		s.stopped(driver.CredentialsWrong, "policy.passwordFile", 0)
		s.spec.Policy["passwordFile"] = passwordFile
		s.apply()
		s.arrived(40)
	}
}

func TestApacheKafkaSinkPermissions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	s := r.newKafkaSink(k, safeConfigs(), []int32{1, 2, 3})
	name, err := k.NewUser(r.ctx)
	r.must(err)
	allow := func(op kadm.ACLOperation) {
		r.must(k.CreateACLs(r.ctx, kadm.NewACLs().Topics(s.remote).Allow("User:"+name).Operations(op)))
	}
	s.spec.Policy["user"] = name
	s.feed(numbered(0, 10))
	s.apply()
	s.stopped(driver.PermissionMissing, "Write on the topic", 0)

	allow(kadm.OpWrite)
	s.stopped(evidenceOverstated, "DescribeConfigs", 0)
	strong := s.spec
	s.spec.Evidence, s.spec.Loss = "stored:written", strong.Loss+","+driver.LossUncleanElection
	s.apply()
	s.pass(10, 20)

	allow(kadm.OpDescribeConfigs)
	s.spec = strong
	s.apply()
	s.awaitBasis(minInSync + "=2")
	s.pass(20, 30)

	// The user may still describe the topic, so only a write shows the denial. The sink's producer has no other topic.
	denial := kadm.NewACLs().Topics(s.remote).Deny("User:" + name).DenyHosts("*").Operations(kadm.OpWrite)
	r.must(k.CreateACLs(r.ctx, denial))
	n := 30
	r.poll(checkPause, "Kafka denies a write", func() error {
		now, err := s.state()
		if err != nil || now.Activity.Reason == string(driver.PermissionMissing) {
			return err
		}
		s.feed(numbered(n, n+1))
		n++
		return fmt.Errorf("%+v", now.Activity)
	})
	_, err = k.Admin.DeleteACLs(r.ctx, denial)
	r.must(err)
	s.arrived(n)
}

// Kafka's Java consumer reads each compression, and its Java producer chooses the same partition for each key.
func TestApacheKafkaSinkAgreesWithJavaClients(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	first := r.newKafkaSink(k, safeConfigs(), slices.Repeat([][]int32{{1, 2, 3}}, 7)...)
	const each = 40
	codecs := []string{"none", "gzip", "snappy", "lz4", "zstd"} // in the order of Kafka's numbers
	for i, codec := range codecs {
		f := r.flowBetween(k, sink, uniqueName(codec), first.remote)
		f.spec.Policy["compression"] = codec
		r.createQueue(f.spec.Queue, control.QueueSpec{})
		f.feed(keyed(i*each, (i+1)*each))
		f.apply()
		r.within("the sink has moved the messages", f.hasMoved(each))
	}
	list := keyed(0, (len(codecs)+1)*each)
	for _, record := range first.records() {
		i := slices.IndexFunc(list, func(m message) bool { return bytes.Equal(m.Body, record.Value) })
		if got := int(record.Attrs.CompressionType()); got != i/each {
			t.Fatalf("message %d has the compression %s, want %s", i, codecs[got], codecs[i/each])
		}
	}

	var lines strings.Builder
	for _, m := range list[len(codecs)*each:] {
		fmt.Fprintf(&lines, "%s\t%s\n", m.Key, m.Body)
	}
	first.consoleTool(lines.String(), "ConsoleProducer", "--reader-property", "parse.key=true")
	out := first.consoleTool("", "consumer.ConsoleConsumer", "--from-beginning",
		"--max-messages", fmt.Sprint(len(first.records())),
		"--formatter-property", "print.partition=true", "--formatter-property", "print.key=true")
	y, partitions := newTally(len(list)), make(map[string]string)
	for line := range strings.Lines(out) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(fields) != 3 {
			t.Fatalf("the consumer printed %q", line)
		}
		partition, key := fields[0], fields[1]
		if other, ok := partitions[key]; ok && other != partition {
			t.Errorf("the key %q is in %s and in %s", key, other, partition)
		}
		partitions[key] = partition
		y.add(message{Body: []byte(fields[2])})
	}
	r.must(y.incomplete())
	if len(partitions) != 20 {
		t.Errorf("the keys are %q", partitions)
	}
}

// consoleTool runs a class of Kafka's tools on the topic, and returns its standard output.
func (s kafkaSink) consoleTool(input, class string, args ...string) string {
	s.t.Helper()
	path := filepath.Join(s.Dir, "client.properties")
	s.must(os.WriteFile(path, fmt.Appendf(nil, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"+
		"sasl.jaas.config=%s username=%q password=%q;\n", strings.TrimSuffix(scramModule, ";"), user, password), 0o600))
	var stdout, stderr strings.Builder
	s.step("run "+class, func(ctx context.Context) error {
		cmd := s.k.jars.java(ctx, append([]string{
			"-Dfile.encoding=UTF-8", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "org.apache.kafka.tools." + class,
			"--bootstrap-server", s.k.Addr(), "--command-config", path, "--topic", s.remote,
		}, args...)...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &stdout, &stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%w\n%s", err, &stderr)
		}
		return nil
	})
	return stdout.String()
}
