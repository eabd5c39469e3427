package kafkaquorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The versions are constants, so that a newer kmsg cannot announce a version whose fields this package does not fill.
var (
	apiVersionsAPI = kmsg.ApiVersionsResponseApiKey{ApiKey: int16(kmsg.ApiVersions), MaxVersion: 4}
	apis           = []kmsg.ApiVersionsResponseApiKey{
		{ApiKey: int16(kmsg.Metadata), MaxVersion: 13},
		apiVersionsAPI,
		{ApiKey: int16(kmsg.DescribeQuorum), MaxVersion: committedVotersVersion},
		{ApiKey: int16(kmsg.DescribeCluster), MaxVersion: 2},
		{ApiKey: int16(kmsg.DescribeTopicPartitions), MaxVersion: 0},
	}
)

var errShortHeader = errors.New("the request ends within its header")

// request is a request of a known kind, whose body is not decoded yet.
type request struct {
	correlation int32
	message     kmsg.Request // has only its version; nil for an ApiVersions request of an unknown version
	body        []byte
}

// parseRequest reads the header of a frame that has no length prefix.
func parseRequest(frame []byte) (request, error) {
	in := kbin.Reader{Src: frame}
	key, version := in.Int16(), in.Int16()
	r := request{correlation: in.Int32()}
	known := slices.ContainsFunc(apis, func(a kmsg.ApiVersionsResponseApiKey) bool {
		return a.ApiKey == key && a.MinVersion <= version && version <= a.MaxVersion
	})
	switch {
	case !in.Ok():
		return r, errShortHeader
	case !known && key == apiVersionsAPI.ApiKey:
		return r, nil // the rest of the header may have an unknown form too
	case !known:
		return r, fmt.Errorf("version %d of request %d (%s) is not served", version, key, kmsg.NameForKey(key))
	}
	r.message = kmsg.RequestForKey(key)
	r.message.SetVersion(version)
	in.NullableString() // the client id
	if r.message.IsFlexible() {
		kmsg.SkipTags(&in)
	}
	if !in.Ok() {
		return r, errShortHeader
	}
	r.body = in.Src
	return r, nil
}

func (r request) needsSnapshot() bool {
	return r.message != nil && r.message.Key() != apiVersionsAPI.ApiKey
}

// respond decodes the body and returns the response, with its length prefix. snap may be nil unless needsSnapshot.
func (r request) respond(snap *snapshot, via route) ([]byte, error) {
	out := kbin.AppendInt32(make([]byte, 4, 256), r.correlation)
	if r.message != nil {
		if err := r.message.ReadFrom(r.body); err != nil {
			return nil, fmt.Errorf("decode %s: %w", kmsg.NameForKey(r.message.Key()), err)
		}
		// The header of an ApiVersions response never has tagged fields, so that every client can read it.
		if r.message.IsFlexible() && r.message.Key() != apiVersionsAPI.ApiKey {
			out = append(out, noTags)
		}
	}
	switch m := r.message.(type) {
	case *kmsg.MetadataRequest:
		out = snap.metadata(m, via).AppendTo(out)
	case *kmsg.DescribeQuorumRequest:
		out = snap.describeQuorum(m).appendTo(out)
	case *kmsg.DescribeClusterRequest:
		out = snap.describeCluster(m, via).AppendTo(out)
	case *kmsg.DescribeTopicPartitionsRequest:
		out = snap.describePartitions(m).AppendTo(out)
	case *kmsg.ApiVersionsRequest:
		res := kmsg.NewApiVersionsResponse()
		res.Version, res.ApiKeys = m.Version, apis
		out = res.AppendTo(out)
	default:
		// A newer client is told in version 0 with which version to try again (KIP-511).
		res := kmsg.NewApiVersionsResponse()
		res.ErrorCode, res.ApiKeys = kerr.UnsupportedVersion.Code, []kmsg.ApiVersionsResponseApiKey{apiVersionsAPI}
		out = res.AppendTo(out)
	}
	if out == nil {
		return nil, errors.New("a field of the response is too long to encode")
	}
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	return out, nil
}
