package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"weida/broker/connector/driver"
)

// authentication returns the SASL mechanism, or nil for none. The default for a password is SCRAM, which does not
// send it.
func (r *remote) authentication(c driver.Credentials) (sasl.Mechanism, error) {
	incomplete := func(what, advice string) (sasl.Mechanism, error) {
		return nil, &driver.Error{Reason: driver.CredentialsWrong, Err: errors.New(what), Advice: advice}
	}
	switch {
	case r.mechanism == "" && c.User == "" && c.Password == "" && c.Token == "":
		return nil, nil
	case r.mechanism == saslOAuth || r.mechanism == "" && c.Token != "":
		if c.Token == "" {
			return incomplete("SASL OAUTHBEARER needs a token", "set policy.tokenFile")
		}
		return oauth.Auth{Token: c.Token}.AsMechanism(), nil
	case c.User == "" || c.Password == "":
		return incomplete("SASL needs a user and a password", "set policy.user and policy.passwordFile")
	case r.mechanism == saslPlain:
		return plain.Auth{User: c.User, Pass: c.Password}.AsMechanism(), nil
	case r.mechanism == saslScram256:
		return scram.Auth{User: c.User, Pass: c.Password}.AsSha256Mechanism(), nil
	}
	return scram.Auth{User: c.User, Pass: c.Password}.AsSha512Mechanism(), nil
}

// errChallenge marks a failure that the mechanism found in the broker's answer. Kafka refuses a token that way.
var errChallenge = errors.New("SASL authentication failed")

// markedMechanism adds errChallenge to the errors of a mechanism's sessions.
type markedMechanism struct{ sasl.Mechanism }

func (m markedMechanism) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	session, first, err := m.Mechanism.Authenticate(ctx, host)
	return markedSession{session}, first, err
}

type markedSession struct{ sasl.Session }

func (s markedSession) Challenge(challenge []byte) (bool, []byte, error) {
	done, answer, err := s.Session.Challenge(challenge)
	if err != nil {
		err = fmt.Errorf("%w: %w", errChallenge, err)
	}
	return done, answer, err
}
