// Package login gets a person's token from a provider by the device flow, keeps it in a folder, and renews it.
package login

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/exit"
	"weida/fsync"
	"weida/internal/host/webclient"
	"weida/internal/text/input"
)

const (
	fileName = "login.json"
	fileMax  = 1 << 20
)

// record is the content of a login's file.
type record struct {
	URLs     []string             `json:"urls"`        // of the nodes' https ports
	CA       string               `json:"ca,omitzero"` // verifies them
	Provider status.LoginProvider `json:"provider"`
	Tokens   tokens               `json:"tokens,omitzero"` // zero after a logout
}

// Session is a login in a folder. Any goroutine may call its methods.
type Session struct {
	dir string
	mu  sync.Mutex
	record
}

// IsFolder reports whether `weida login` has written into a folder.
func IsFolder(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, fileName))
	return err == nil
}

// Open reads the login in a folder.
func Open(dir string) (*Session, error) {
	s := &Session{dir: dir}
	return s, s.read()
}

func (s *Session) read() error {
	path := filepath.Join(s.dir, fileName)
	text, err := input.ReadFile(path, fileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is not the folder of a login; `%s login URL` makes one", s.dir, wording.Self())
	}
	if err != nil {
		return err
	}
	var r record
	if json.Unmarshal(text, &r) != nil || len(r.URLs) == 0 {
		return fmt.Errorf("%s is damaged; run `%s login URL`", path, wording.Self())
	}
	s.record = r
	return nil
}

func (s *Session) write() error {
	text, err := json.MarshalIndent(s.record, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	return fsync.WriteFileAtomic(fsync.OS(), s.dir, fileName, append(text, '\n'))
}

// Token returns a token that is valid now. It renews one of which half the time has passed.
func (s *Session) Token(ctx context.Context) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.Tokens.RenewAt) {
		return s.Tokens.Bearer, nil
	}
	unlock, err := lockFolder(ctx, s.dir) // a provider may take each refresh token only once
	if err != nil {
		return "", err
	}
	defer unlock()
	if err := s.read(); err != nil {
		return "", err
	}
	if !time.Now().Before(s.Tokens.RenewAt) {
		err = s.renew(ctx)
	}
	if err != nil && !time.Now().Before(s.Tokens.End) {
		return "", err
	}
	return s.Tokens.Bearer, nil
}

func (s *Session) renew(ctx context.Context) error {
	ended := exit.Errorf(exit.Refused, "the login has ended; nothing was sent; run `%s login`", wording.Self())
	if s.Tokens.Refresh == "" {
		return ended
	}
	client, err := s.oauthClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	answer, err := client.refresh(ctx, s.Tokens.Refresh, s.Provider.Scopes)
	if no, ok := errors.AsType[*oauth2.RetrieveError](err); ok && no.ErrorCode == "invalid_grant" {
		return ended
	}
	if err != nil {
		s.Tokens.RenewAt = time.Now().Add(min(renewTimeout, time.Until(s.Tokens.End)))
		return providerError(s.Provider, "renew the login", err)
	}
	renewed, err := tokensOf(answer, s.Provider, s.Tokens.UseID)
	if err != nil { // a renewal need not have an ID token, and may have used up the refresh token
		s.Tokens.Refresh = answer.RefreshToken
		s.Tokens.RenewAt = s.Tokens.End
		return cmp.Or(s.write(), exit.Errorf(exit.Refused, "the login has ended, because the provider's renewal has no "+
			"JWT for the audience %q; nothing was sent; run `%s login`", s.Provider.Audience, wording.Self()))
	}
	s.Tokens = renewed
	return s.write()
}

// Admin returns a client of the cluster that sends the current token.
func (s *Session) Admin() (*adminclient.Client, error) { return s.adminWith(s.Token) }

// anonymous returns a client of the cluster that sends no token.
func (s *Session) anonymous() (*adminclient.Client, error) {
	return s.adminWith(func(context.Context) (string, error) { return "", nil })
}

func (s *Session) adminWith(token func(context.Context) (string, error)) (*adminclient.Client, error) {
	secure, err := webclient.Trusting(s.CA)
	if err != nil {
		return nil, fmt.Errorf("the authority of the cluster: %w", err)
	}
	return adminclient.WithTokens(secure, token, s.URLs...), nil
}

// Logout removes the tokens from the folder, and asks the provider to end the login.
func (s *Session) Logout(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	refresh := s.Tokens.Refresh
	s.Tokens = tokens{}
	if err := s.write(); err != nil || refresh == "" || s.Provider.Endpoints.Revocation == "" {
		return err
	}
	if err := s.revoke(ctx, refresh); err != nil {
		return fmt.Errorf("the tokens were removed from %s, but %w", s.dir, providerError(s.Provider, "end the login", err))
	}
	return nil
}

func (s *Session) revoke(ctx context.Context, refresh string) error {
	client, err := s.oauthClient()
	if err != nil {
		return err
	}
	form := url.Values{"client_id": {client.id}, "token": {refresh}, "token_type_hint": {"refresh_token"}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, client.endpoints.Revocation,
		strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := client.web.Do(request)
	if err != nil {
		return err
	}
	_ = response.Body.Close() // read only
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the status is %d", response.StatusCode)
	}
	return nil
}
