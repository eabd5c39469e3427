package control

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/broker/control/password"
	"weida/internal/varint"
)

// passwordsMax lets a new password overlap with the former one. A wrong login costs a slow hash for each.
const passwordsMax = 2

// Password lets its holder log in with a client's name. The registry has only its salted, slow hash.
type Password struct {
	Hash string `json:"hash"`
	// Replaces identifies an earlier password, whose connections stay open and which admits no new login. RabbitMQ's
	// management API sets it. It needs cluster version 11.
	Replaces string `json:"replaces,omitzero"`
}

// PasswordsOf returns the passwords of a client, and whether it exists. They are shared and must not be changed.
func (s *State) PasswordsOf(client string) (_ []Password, exists bool) {
	if c := s.clients.byName[client]; c != nil {
		return c.Spec.Passwords, true
	}
	return nil, false
}

// wrappedPBKDF2Version is the cluster version that a hash of the kind password.RabbitPBKDF2 needs.
const wrappedPBKDF2Version = 11

func (p Password) wrapsPBKDF2() bool {
	return strings.HasPrefix(p.Hash, string(password.RabbitPBKDF2)+"$")
}

// passwordsField is set in a command that revokes the passwords, too.
var passwordsField = specField[ClientSpec]{
	tag:   110,
	needs: needsIf("spec.passwords", feature.Passwords, func(s *ClientSpec) bool { return s.Passwords != nil }),
	append: func(b []byte, s *ClientSpec) []byte {
		b = varint.Append(b, uint64(len(s.Passwords)))
		for _, p := range s.Passwords {
			b = appendText(b, p.Hash)
		}
		return b
	},
	read: func(d *decoder, s *ClientSpec) {
		s.Passwords = []Password{}
		for range d.count(1) {
			s.Passwords = append(s.Passwords, Password{Hash: d.text()})
		}
	},
}

// passwordsFlaw returns the first invalid field of a list of passwords, or "". It never repeats a hash.
func passwordsFlaw(passwords []Password) (field, why string) {
	if len(passwords) > passwordsMax {
		return "spec.passwords", fmt.Sprintf("is too long: a client may have %d passwords", passwordsMax)
	}
	for i, p := range passwords {
		field := fmt.Sprintf("spec.passwords[%d].hash", i)
		if err := password.Validate(p.Hash); err != nil {
			return field, err.Error() + "; `weida client password set` makes one"
		}
		if slices.ContainsFunc(passwords[:i], func(earlier Password) bool { return earlier.Hash == p.Hash }) {
			return field, "repeats an earlier hash"
		}
		if why := flaw(p.Replaces, 0, wordMax); why != "" {
			return fmt.Sprintf("spec.passwords[%d].replaces", i), why
		}
	}
	return "", ""
}
