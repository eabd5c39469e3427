package sso

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"strings"

	"weida/broker/access"
)

// Verify implements access.Issuers. It may wait for the issuer's keys. An error never has the text.
func (s *Issuers) Verify(ctx context.Context, text string) (grant *access.Grant, _ error) {
	if !isJWT(text) {
		return grant, nil
	}
	t, err := s.tokenOf(ctx, text)
	if err != nil {
		return nil, err
	}
	client, err := t.client()
	if err != nil {
		return nil, err
	}
	return &access.Grant{Issuer: t.issuer, Client: client, Subject: t.subject, End: t.end, Recheck: func() error {
		now, err := t.client()
		if err == nil && now != client {
			return t.refuse(noClient, "stands for client %s now", now)
		}
		return err
	}}, nil
}

// isJWT reports whether a text has the form of a signed JWT, which no chosen password has by accident.
func isJWT(text string) bool {
	if strings.Count(text, ".") != 2 {
		return false
	}
	header, err := base64.RawURLEncoding.DecodeString(text[:strings.IndexByte(text, '.')])
	return err == nil && len(header) > len(`{"alg":""}`) && header[0] == '{' && json.Valid(header)
}
