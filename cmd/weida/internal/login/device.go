package login

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/oauth2"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/exit"
	"weida/internal/lists"
	"weida/internal/text/input"
)

// pollRetries limits how often a login goes on after a request for its tokens has failed.
const pollRetries = 5

// Request is what `weida login` was given.
type Request struct {
	Context string   // the value of --context or WEIDA_CONTEXT
	URLs    []string // of https ports; without any, the login in Context is repeated
	CAFile  string
	Issuer  string    // the name of an Issuer; it is needed only if several allow logins
	Notes   io.Writer // gets the instructions for the person
}

// Run logs in. It returns the folder of the login, and the client that the person acts as.
func (r Request) Run(ctx context.Context) (dir string, _ *status.Caller, _ error) {
	s, err := r.session()
	if err != nil {
		return "", nil, err
	}
	s.Provider, err = s.findProvider(ctx, r.Issuer)
	if err != nil {
		return "", nil, err
	}
	answer, err := s.authorize(ctx, r.Notes)
	if err != nil {
		return "", nil, err
	}
	me, err := s.adopt(ctx, answer)
	if err != nil {
		return "", nil, err
	}
	return s.dir, me, s.write()
}

// session returns a session that has its folder and its cluster.
func (r Request) session() (s *Session, err error) {
	switch {
	case len(r.URLs) > 0:
		s, err = newSession(r.Context, r.URLs)
	case r.Context == "":
		err = fmt.Errorf("give the URL of the web console, as in `%s login https://HOST:PORT`", wording.Self())
	default:
		s, err = Open(r.Context)
	}
	if err != nil || r.CAFile == "" {
		return s, err
	}
	ca, err := input.ReadFile(r.CAFile, fileMax)
	s.CA = string(ca)
	return s, err
}

// newSession uses the named folder, unless that is a context with a key. The default is a folder of the user.
func newSession(named string, addresses []string) (*Session, error) {
	s := &Session{dir: named}
	for _, address := range addresses {
		u, err := url.Parse(address)
		if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
			return nil, errors.New("a URL is not of the form https://HOST:PORT; give the address of the web console")
		}
		s.URLs = append(s.URLs, "https://"+u.Host+strings.TrimRight(u.EscapedPath(), "/"))
	}
	file, err := os.Stat(named)
	_, keyless := os.Stat(filepath.Join(named, "context.yaml"))
	if named != "" && (err != nil || (file.IsDir() && keyless != nil)) {
		return s, nil
	}
	home, err := os.UserConfigDir()
	host, _, _ := strings.Cut(strings.TrimPrefix(s.URLs[0], "https://"), "/")
	s.dir = filepath.Join(home, "weida", strings.ReplaceAll(host, ":", "_"))
	return s, err
}

// findProvider asks the cluster for the issuer with a name, or else for the previous or the only one.
func (s *Session) findProvider(ctx context.Context, name string) (status.LoginProvider, error) {
	all, err := s.providers(ctx)
	if err != nil {
		return status.LoginProvider{}, err
	}
	names := lists.Map(all, func(p status.LoginProvider) string { return p.Name })
	i := slices.Index(names, cmp.Or(name, s.Provider.Name))
	if name == "" && len(all) == 1 {
		i = 0
	}
	switch {
	case len(all) == 0:
		err = exit.Errorf(exit.Refused, "the cluster has no Issuer with spec.login, so nobody can log in this way")
	case i < 0:
		err = fmt.Errorf("choose an issuer with --issuer: %s", wording.Printable(wording.Join(names, "or")))
	case all[i].Endpoints.Token == "":
		err = exit.Errorf(exit.Unreachable, "the node has not reached the provider %s yet; `%s status` says why",
			all[i].URL, wording.Self())
	case all[i].Endpoints.Device == "":
		err = exit.Errorf(exit.Refused, "the provider %s does not offer the device flow", all[i].URL)
	default:
		return all[i], nil
	}
	return status.LoginProvider{}, err
}

func (s *Session) providers(ctx context.Context) ([]status.LoginProvider, error) {
	a, err := s.anonymous()
	if err != nil {
		return nil, err
	}
	defer a.Close()
	response, err := a.Do(ctx, adminclient.Request{Path: status.LoginPath})
	var list status.LoginProviders
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return nil, fmt.Errorf("%w\ngive the cluster's ca.pem with --ca", err)
	case err != nil && response.Status == 0:
		return nil, err
	case response.Status != http.StatusOK || json.Unmarshal(response.Body, &list) != nil:
		return nil, exit.Errorf(exit.Refused, "%s is not the https port of a node with single sign-on", a.Address())
	}
	return list.Items, nil
}

// authorize runs the device flow, with PKCE for the providers that demand it.
func (s *Session) authorize(ctx context.Context, notes io.Writer) (*oauth2.Token, error) {
	client, err := s.oauthClient()
	if err != nil {
		return nil, err
	}
	p, verifier := s.Provider, oauth2.GenerateVerifier()
	config := oauth2.Config{ClientID: client.id, Scopes: p.Scopes, Endpoint: oauth2.Endpoint{
		DeviceAuthURL: client.endpoints.Device, TokenURL: client.endpoints.Token, AuthStyle: oauth2.AuthStyleInParams,
	}}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(verifier)}
	for name, value := range p.Parameters {
		options = append(options, oauth2.SetAuthURLParam(name, value))
	}
	ctx = client.context(ctx)
	device, err := config.DeviceAuth(ctx, options...)
	if err != nil {
		return nil, providerError(p, "begin a login", err)
	}
	fmt.Fprintf(notes, "open %s in a browser, and confirm the code %s\n",
		wording.Printable(cmp.Or(device.VerificationURIComplete, device.VerificationURI)), wording.Printable(device.UserCode))
	answer, err := config.DeviceAccessToken(ctx, device, oauth2.VerifierOption(verifier))
	for retries := 0; retries < pollRetries && isPassing(err); retries++ { // each attempt first waits for the interval
		answer, err = config.DeviceAccessToken(ctx, device, oauth2.VerifierOption(verifier))
	}
	switch {
	case err == nil:
		return answer, nil
	case !device.Expiry.IsZero() && errors.Is(err, context.DeadlineExceeded):
		return nil, exit.Errorf(exit.Refused, "the code was not confirmed in time; log in again")
	}
	return nil, providerError(p, "complete the login", err)
}

// isPassing reports whether a request has met a server that is busy or restarts.
func isPassing(err error) bool {
	no, answered := errors.AsType[*oauth2.RetrieveError](err)
	return answered && no.Response.StatusCode >= http.StatusBadGateway
}

// adopt gives the session the token that the cluster accepts. Some providers put claims such as groups only into the ID
// token, although their access token has the same audience.
func (s *Session) adopt(ctx context.Context, answer *oauth2.Token) (*status.Caller, error) {
	for _, useID := range []bool{false, true} {
		next, err := tokensOf(answer, s.Provider, useID)
		if err != nil {
			return nil, err
		}
		if useID && next.Bearer == s.Tokens.Bearer {
			break
		}
		s.Tokens = next
		me, err := s.whoami(ctx)
		if no, ok := errors.AsType[*adminclient.Error](err); !ok || no.Status != http.StatusUnauthorized {
			return me, err
		}
	}
	return nil, exit.Errorf(exit.Refused, "the provider knows you as the subject %q, but the cluster gives that no "+
		"access; an admin finds the reason in the audit log", claimsOf(s.Tokens.Bearer).Subject)
}

// whoami tries the new token.
func (s *Session) whoami(ctx context.Context) (*status.Caller, error) {
	a, err := s.adminWith(func(context.Context) (string, error) { return s.Tokens.Bearer, nil })
	if err != nil {
		return nil, err
	}
	defer a.Close()
	return a.Whoami(ctx)
}
