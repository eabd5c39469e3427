package definitions

import (
	"testing"

	"weida/broker/control/password"
)

func TestPBKDF2HashIsCarriedOver(t *testing.T) {
	t.Parallel()
	r := convert(t, `{"users":[{"name":"shop","hashing_algorithm":"rabbit_password_hashing_pbkdf2_sha256",
		"password_hash":"MDEyMzQ1Njc4OWFiY2RlZtP3SVd99iJno0KEXc6bxGYkrFmfUYwbY7ssaA6BZP5X"}],
		"permissions":[{"user":"shop","vhost":"/","configure":".*","write":".*","read":".*"}]}`, Options{Passwords: true})
	if got := r.Clients[0].Spec.Passwords; len(got) != 1 || !password.Matches(got[0].Hash, "test12") {
		t.Errorf("the client has the passwords %v, want one that matches", got)
	}
}
