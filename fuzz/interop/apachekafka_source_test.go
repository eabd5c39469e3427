//go:build system

package interop

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
	"weida/fuzz/testbed/tier"
)

func onApacheKafka(t *testing.T, scenario func(*testing.T, kafkaCluster)) {
	t.Parallel()
	scenario(t, useApacheKafka(t))
}

func TestApacheKafkaSourceAfterRemovedRecords(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, sourceAfterRemovedRecords)
}

func TestApacheKafkaSourceContinuesAtTheQueue(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, sourceContinuesAtTheQueue)
}

func TestApacheKafkaSourceAfterRetention(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, sourceAfterRetention)
}

func TestApacheKafkaSourceReadsCommitted(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, sourceReadsCommitted)
}

func TestApacheKafkaSourceReadsNewPartitions(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, sourceReadsNewPartitions)
}

func TestApacheKafkaSourceOfRecreatedTopic(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, sourceOfRecreatedTopic)
}

func TestApacheKafkaFullSourceOfNewTopic(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, fullSourceOfRecreatedTopic)
}

func TestApacheKafkaSourceStartsAtEndOnce(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, sourceStartsAtEndOnce)
}

func TestApacheKafkaUnfitMessages(t *testing.T) {
	tier.Long(t)
	onApacheKafka(t, kafkaUnfitMessages)
}

func TestApacheKafkaRoundTrip(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	roundTrip(t, useApacheKafka(t))
}

func TestApacheKafkaMistakes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	withMistakes(t, useApacheKafka(t))
}

func TestApacheKafkaWithoutControlQuorum(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	withoutControlQuorum(t, useApacheKafka(t))
}

func TestApacheKafkaManual(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := useApacheKafka(t)
	t.Cleanup(func() { // the names are not unique
		if _, err := k.Admin.DeleteTopics(context.Background(), "orders", "invoices"); err != nil {
			t.Error(err)
		}
	})
	manualManifests(t, k, "Kafka connector", "orders", "invoices")
}

func TestApacheKafkaSourceNamesCompaction(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := useApacheKafka(t)
	newRig(t, 1).newSource(k, compactedTopic).afterCompaction(evidenceOverstated)
}

// A user with only Read cannot see cleanup.policy, so only the gap in the offsets shows the removal.
func TestApacheKafkaSourceFindsCompactedRecords(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := useApacheKafka(t)
	f := newRig(t, 1).newSource(k, compactedTopic)
	reader, err := k.NewUser(f.ctx)
	f.must(err)
	f.spec.Policy["user"] = reader
	f.must(k.CreateACLs(f.ctx, readACL(reader).Topics(f.remote).Groups(f.spec.Policy["group"])))
	f.afterCompaction(driver.PositionLost)
}

func readACL(user string) *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:" + user).AllowHosts("*").Operations(kadm.OpRead)
}

func TestApacheKafkaSourceACLs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := useApacheKafka(t)
	f := newRig(t, 1).newSource(k, nil)
	reader, err := k.NewUser(f.ctx)
	f.must(err)
	f.spec.Policy["user"] = reader
	group := f.spec.Policy["group"]
	f.feed(numbered(0, 10))
	f.apply()
	f.stopsWith(driver.PermissionMissing, "TOPIC_AUTHORIZATION_FAILED")
	f.must(k.CreateACLs(f.ctx, readACL(reader).Topics(f.remote)))
	f.stopsWith(driver.PermissionMissing, "group "+group)
	f.movedOnly(0)
	f.must(k.CreateACLs(f.ctx, readACL(reader).Groups(group)))
	f.arrived(10)
	f.readyWith("cleanup.policy is unknown")
	f.must(k.CreateACLs(f.ctx, readACL(reader).Topics(f.remote).Operations(kadm.OpDescribeConfigs)))
	f.readyWith("cleanup.policy=delete")

	// The running source loses Read on the topic, and keeps the Describe that Read implies.
	deny := kadm.NewACLs().Deny("User:" + reader).DenyHosts("*").Operations(kadm.OpRead).Topics(f.remote)
	f.must(k.CreateACLs(f.ctx, deny))
	f.stopsWith(driver.PermissionMissing, "allow the user Read")
	f.feed(numbered(10, 20))
	_, err = k.Admin.DeleteACLs(f.ctx, deny)
	f.must(err)
	f.arrived(20)
}

func TestApacheKafkaSourceOverTLS(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	r.writeCredential("credentials/ca.pem", k.Certificate)
	secure := func() kafkaSource {
		f := r.newSource(k, nil)
		f.spec.Address, f.spec.Policy["caFile"] = "kafkas://"+k.TLSAddr, "credentials/ca.pem"
		return f
	}
	for _, mechanism := range []string{"scram-sha-256", "scram-sha-512"} {
		f := secure()
		f.spec.Policy["sasl"] = mechanism
		f.feed(numbered(0, 10))
		f.apply()
		f.arrived(10)
	}
	r.writeCredential("credentials/wrong", wrongPassword)
	for _, c := range []struct {
		address string
		policy  map[string]string // an empty value removes the key
		reason  driver.Reason
		advice  string
	}{
		{"", map[string]string{"caFile": ""}, driver.CredentialsWrong, "policy.caFile"},
		{"", map[string]string{"passwordFile": "credentials/wrong"}, driver.CredentialsWrong, "policy.passwordFile"},
		{"", map[string]string{"sasl": "plain"}, driver.CredentialsWrong, "policy.sasl"},
		{"", map[string]string{"user": "", "passwordFile": ""}, driver.CredentialsWrong, "set policy.user"},
		{"kafka://" + k.TLSAddr, map[string]string{"caFile": ""}, driver.Unreachable, "kafkas://"},
		{"kafkas://" + k.Addr(), nil, driver.Unreachable, "kafkas://"},
	} {
		f := secure()
		f.spec.Address = cmp.Or(c.address, f.spec.Address)
		maps.Copy(f.spec.Policy, c.policy)
		maps.DeleteFunc(f.spec.Policy, func(_, value string) bool { return value == "" })
		f.apply()
		a := f.degraded(driver.CredentialsWrong, driver.Unreachable, driver.Refused).Activity
		if a.Reason != string(c.reason) || !strings.Contains(a.Message, c.advice) {
			t.Errorf("%+v: %s: %s", c, a.Reason, a.Message)
		}
		t.Log(a.Message)
		r.command("delete", "connector", f.name)
	}
}

func TestApacheKafkaSourceInUsedGroup(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := useApacheKafka(t)
	f := newRig(t, 1).newSource(k, nil)
	f.feed(numbered(0, 10))
	member := f.producer(kgo.ConsumerGroup(f.spec.Policy["group"]), kgo.ConsumeTopics(f.remote), kgo.DisableAutoCommit())
	f.step("join the group", func(ctx context.Context) error { return member.PollFetches(ctx).Err() })
	f.apply()
	f.stopsWith(driver.Refused, "other consumers use the group")
	member.LeaveGroup()
	f.arrived(10)
}

func TestApacheKafkaSourceReadsJavaCodecs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := useApacheKafka(t)
	f := newRig(t, 1).newSource(k, nil)
	const each = 500
	codecs := []string{"none", "gzip", "snappy", "lz4", "zstd"} // in the order of their numbers in a batch
	args := append([]string{f.remote, strconv.Itoa(each)}, codecs...)
	_, err := k.runClient(f.ctx, "testdata/kafka/Produce.java", args...)
	f.must(err)
	bare := f.producer(kgo.ConsumeTopics(f.remote))
	f.step("check that the log has each codec", func(ctx context.Context) (err error) {
		for n := 0; n < each*len(codecs) && err == nil; {
			fetches := bare.PollFetches(ctx)
			err, n = fetches.Err(), n+fetches.NumRecords()
			for r := range fetches.RecordsAll() {
				if got := codecs[r.Attrs.CompressionType()]; got != string(r.Key) {
					return fmt.Errorf("offset %d has the codec %s, not %s", r.Offset, got, r.Key)
				}
			}
		}
		return err
	})

	f.apply()
	f.arrived(each * len(codecs))
	var next uint64
	n := 0
	f.must(f.peek(f.spec.Queue, &next, func(m message) {
		codec := codecs[n/each]
		f.expect("in the queue", m, message{Body: numberedBody(n), Key: codec, Headers: map[string]string{"codec": codec}})
		n++
	}))
}
