package remote

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/exit"
)

// Authorities returns the certificate authorities of the members that answer, as PEM. It also fails if one is missing.
// For an admin, the cluster's authority follows, so that the result verifies the api and the https ports.
func (r Cluster) Authorities(ctx context.Context) (certificates []byte, _ error) {
	a, err := r.Admin()
	if err != nil {
		return nil, err
	}
	list, err := a.Members(ctx)
	if err != nil {
		return nil, err
	}
	addresses := a.Addresses() // with the members that were learnt just now
	found, failures := make([]map[string][]byte, len(addresses)), make([]error, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() { found[i], failures[i] = authorityAt(ctx, a.At(address)) })
	}
	asking.Wait()
	byKey := make(map[string][]byte)
	for _, one := range found {
		maps.Copy(byKey, one)
	}
	keyless := !slices.ContainsFunc(addresses, adminclient.IsTLS) // such a context lacks the nodes that were added
	var missing []error
	for _, m := range list.Members {
		if byKey[m.Fingerprint] == nil && keyless {
			one, err := r.authorityOverTLS(ctx, m)
			maps.Copy(byKey, one)
			failures = append(failures, err)
		}
		if byKey[m.Fingerprint] == nil {
			missing = append(missing, fmt.Errorf("the output lacks node %s, which gave no certificate", m.Name))
		}
		certificates = append(certificates, byKey[m.Fingerprint]...)
	}
	if list.ClusterAdmin {
		ports, err := a.HTTPS(ctx)
		if err != nil {
			missing = append(missing, fmt.Errorf("the output lacks the cluster's authority: %w", err))
		}
		certificates = append(certificates, strings.Join(status.Authorities(ports), "")...)
	}
	if len(missing) > 0 {
		return certificates, exit.With(exit.Unreachable, errors.Join(slices.Concat(missing, failures)...))
	}
	return certificates, nil
}

// authorityOverTLS asks a member on its api port, which has the number of its messaging port.
func (r Cluster) authorityOverTLS(ctx context.Context, m status.MemberAddress) (map[string][]byte, error) {
	o, err := r.Options()
	if err != nil {
		return nil, err
	}
	key, err := endpoint.ParseFingerprint(m.Fingerprint)
	if err != nil {
		return nil, err
	}
	trust := o.Members.Trust(o.Trust.With(map[endpoint.Fingerprint]endpoint.Role{key: endpoint.RoleNode}))
	return authorityAt(ctx, adminclient.Options{Identity: o.Identity, Trust: trust}.New("https://"+m.Address))
}

// authorityAt returns one node's authority as PEM, under the fingerprint of the key in it.
func authorityAt(ctx context.Context, a *adminclient.Client) (map[string][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, adminclient.ConnectTimeout)
	defer cancel()
	text, err := a.Authority(ctx)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil, &adminclient.BadResponseError{Address: a.Address(), Err: errors.New("no PEM block")}
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, &adminclient.BadResponseError{Address: a.Address(), Err: err}
	}
	key := endpoint.Fingerprint(sha256.Sum256(cert.RawSubjectPublicKeyInfo))
	return map[string][]byte{key.String(): pem.EncodeToMemory(block)}, nil
}
