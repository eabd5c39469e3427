// Package kubeapi has the few requests to the API server of Kubernetes that the Helm chart's jobs make. The official
// client would bring dozens of modules into the program.
package kubeapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// accountDir has the files of a pod's service account.
const accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

const (
	requestTimeout = 30 * time.Second
	repeatsMax     = 10
)

// Client makes requests about the objects of one namespace.
type Client struct {
	HTTP      *http.Client
	URL       string
	Namespace string
	TokenFile string // is read for each request, because the kubelet renews it
}

// InPod returns a client with the service account and the namespace of the pod.
func InPod() (*Client, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	authority, authorityErr := os.ReadFile(filepath.Join(accountDir, "ca.crt"))
	namespace, namespaceErr := os.ReadFile(filepath.Join(accountDir, "namespace"))
	if host == "" || authorityErr != nil || namespaceErr != nil {
		return nil, errors.New("this command runs only in a pod of the Helm chart, as with `kubectl exec weida-admin-0 " +
			"-- weida kubernetes`; nothing was changed")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}
	return &Client{
		HTTP: &http.Client{Transport: transport, Timeout: requestTimeout}, URL: "https://" + net.JoinHostPort(host, port),
		Namespace: strings.TrimSpace(string(namespace)), TokenFile: filepath.Join(accountDir, "token"),
	}, nil
}

// Error is a refusal of the API server.
type Error struct {
	Status  int    `json:"code"`
	Message string `json:"message"`

	retryAfter string // the header Retry-After
}

func (e *Error) Error() string { return fmt.Sprintf("Kubernetes answers %d: %s", e.Status, e.Message) }

// HasStatus reports whether err is a refusal with that HTTP status.
func HasStatus(err error, status int) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && refused.Status == status
}

// core returns the path of an object of the core group, such as pods/NAME.
func (c *Client) core(object string) string {
	return "/api/v1/namespaces/" + c.Namespace + "/" + object
}

// do returns the body of a successful answer. It repeats the requests that Kubernetes' own client repeats.
func (c *Client) do(ctx context.Context, method, path, contentType string, body []byte) ([]byte, error) {
	for repeats := 0; ; repeats++ {
		answer, err := c.doOnce(ctx, method, path, contentType, body)
		delay, passes := repeatAfter(method, err)
		if !passes || repeats == repeatsMax {
			return answer, err
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(err, context.Cause(ctx))
		case <-time.After(delay):
		}
	}
}

// repeatAfter reports whether a request that has ended with err is repeated, and after which time. A busy or failing
// server names that time. After a broken connection, only a read is repeated, because a change may have been made.
func repeatAfter(method string, err error) (time.Duration, bool) {
	if refused, ok := errors.AsType[*Error](err); ok {
		seconds, parseErr := strconv.Atoi(refused.retryAfter)
		busy := refused.Status == http.StatusTooManyRequests || refused.Status >= http.StatusInternalServerError
		return time.Duration(seconds) * time.Second, busy && parseErr == nil
	}
	broken := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed)
	return time.Second, broken && method == http.MethodGet
}

func (c *Client) doOnce(ctx context.Context, method, path, contentType string, body []byte) ([]byte, error) {
	token, err := os.ReadFile(c.TokenFile)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Header.Set("Content-Type", contentType)
	response, err := c.HTTP.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }() // read only
	answer, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode < http.StatusMultipleChoices {
		return answer, err
	}
	refused := &Error{Status: response.StatusCode, Message: response.Status}
	refused.retryAfter = response.Header.Get("Retry-After")
	_ = json.Unmarshal(answer, refused) // a proxy may answer without JSON
	return nil, refused
}

// get returns an object, or nil if it does not exist.
func get[T Secret | StatefulSet | list[Pod] | list[Claim]](ctx context.Context, c *Client, path string) (*T, error) {
	answer, err := c.do(ctx, http.MethodGet, path, "", nil)
	if HasStatus(err, http.StatusNotFound) {
		return nil, nil //nolint:nilnil // a missing object is no error
	}
	if err != nil {
		return nil, err
	}
	object := new(T)
	return object, json.Unmarshal(answer, object)
}

type list[T Pod | Claim] struct {
	Items []T `json:"items"`
}

// Metadata is what all objects have.
type Metadata struct {
	Name              string            `json:"name"`
	UID               string            `json:"uid,omitempty"`
	ResourceVersion   string            `json:"resourceVersion,omitempty"`
	Generation        int64             `json:"generation,omitempty"`
	DeletionTimestamp string            `json:"deletionTimestamp,omitempty"`
	Labels            map[string]string `json:"labels,omitempty"`
	Annotations       map[string]string `json:"annotations,omitempty"`
}
