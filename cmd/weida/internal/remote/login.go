package remote

import (
	"context"

	"weida/broker/api/adminclient"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/login"
)

// adminOfLogin returns the client for the folder of a login. It fails at once if that login has ended.
func adminOfLogin(dir string) (*adminclient.Client, error) {
	session, err := login.Open(dir)
	if err != nil {
		return nil, err
	}
	if _, err := session.Token(context.Background()); err != nil {
		return nil, err
	}
	return session.Admin()
}

func errNeedsKey(dir string) error {
	return exit.Errorf(exit.Usage, "%s is a login, and this command needs a context with a key; nothing was changed; "+
		"the web console can publish and read messages", dir)
}
