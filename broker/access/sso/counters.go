package sso

import (
	"errors"
	"maps"
	"sync"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/internal/lists"
)

// result is what has become of a login with a token. It is the value of a label.
type result string

const (
	accepted      result = "accepted"
	expired       result = "expired"
	wrongAudience result = "audience"
	wrongKey      result = "signature"
	noClient      result = "no_client"
	invalid       result = "invalid"
)

// refusal is an error about a token that names an Issuer.
type refusal struct {
	error
	issuer string
	result result
}

// tokenCounts counts logins by issuer and result. The zero value is empty.
type tokenCounts struct {
	mu       sync.Mutex
	byIssuer map[string]map[string]uint64 // guarded by mu
}

func (c *tokenCounts) add(issuer string, r result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byIssuer == nil {
		c.byIssuer = make(map[string]map[string]uint64)
	}
	if c.byIssuer[issuer] == nil {
		c.byIssuer[issuer] = make(map[string]uint64)
	}
	c.byIssuer[issuer][string(r)]++
}

// of returns the counts of an issuer. It has each of the results, so that a rate also sees the first login.
func (c *tokenCounts) of(issuer string, results ...result) map[string]uint64 {
	counts := make(map[string]uint64)
	for _, r := range results {
		counts[string(r)] = 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(counts, c.byIssuer[issuer])
	return counts
}

// Count implements access.Issuers.
func (s *Issuers) Count(grant *access.Grant, err error) {
	switch no, named := errors.AsType[*refusal](err); {
	case err == nil:
		s.counts.add(grant.Issuer, accepted)
	case grant != nil:
		s.counts.add(grant.Issuer, noClient)
	case named:
		s.counts.add(no.issuer, no.result)
	default:
		s.counts.add("", invalid)
	}
}

// Counters returns what this node has counted of each issuer. It is empty without an Issuer.
func (s *Issuers) Counters() []status.IssuerCounters {
	all := lists.Map(s.current().issuers, func(i trusted) status.IssuerCounters {
		return status.IssuerCounters{
			Issuer: i.Metadata.Name, Keys: len(i.Keys), Failing: i.lastFailure() != "", FetchedAt: i.fetchedAt.Load(),
			Tokens: s.counts.of(i.Metadata.Name, accepted, expired, wrongAudience, wrongKey, noClient, invalid),
		}
	})
	if len(all) == 0 {
		return nil
	}
	return append(all, status.IssuerCounters{Tokens: s.counts.of("", invalid)})
}
