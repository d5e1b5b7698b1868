package auth

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
)

const formType = "application/x-www-form-urlencoded"

// placeholder matches ${name}, which stands for a fact about the client, as in EMQX.
var placeholder = regexp.MustCompile(`\$\{[^}]*\}`)

// placeholderValues returns the values of the placeholders in requests.
func placeholderValues(c *access.Credentials) map[string]string {
	f := map[string]string{
		"${clientid}": c.ClientID, "${username}": c.Username, "${password}": string(c.Password), "${cert_common_name}": c.Peer.CertifiedName(),
		"${peerhost}": "", "${peerport}": "", "${listener}": "", "${cert_subject}": "",
	}
	if c.Peer == nil {
		return f
	}
	f["${listener}"], f["${cert_subject}"] = c.Peer.Listener, nameFrom("dn")(c.Peer)
	if c.Peer.Remote != nil {
		f["${peerhost}"] = c.Peer.Remote.String()
		if host, port, err := net.SplitHostPort(f["${peerhost}"]); err == nil {
			f["${peerhost}"], f["${peerport}"] = host, port
		}
	}
	return f
}

// checkRequest refuses a method or a placeholder that is unknown.
func (c *CallbackConfig) checkRequest() error {
	if c.Method != http.MethodPost && c.Method != http.MethodGet {
		return fmt.Errorf("method %q: want post or get", c.Method)
	}
	known, all := placeholderValues(&access.Credentials{}), c.URL
	for _, value := range c.Body {
		all += " " + value
	}
	for _, name := range placeholder.FindAllString(all, -1) {
		if _, ok := known[name]; !ok {
			return fmt.Errorf("%s: want ${clientid}, ${username}, ${password}, ${peerhost}, ${peerport}, ${listener}, ${cert_common_name} or ${cert_subject}", name)
		}
	}
	if path, _, _ := strings.Cut(c.URL, "?"); strings.Contains(path, "${password}") {
		return errors.New("url: ${password} is in the path, which the log may show; put it into body")
	}
	return nil
}

// callbackRequest is the request about one client.
type callbackRequest struct {
	url         string
	body        []byte // nil for GET
	contentType string // media type of body
}

// key is equal for equal questions.
func (q *callbackRequest) key() []byte { return append([]byte(q.url+"\n"), q.body...) }

// fillRequest fills in the request for a client.
func (c *CallbackConfig) fillRequest(who *access.Credentials) (*callbackRequest, error) {
	f := placeholderValues(who)
	q := &callbackRequest{url: placeholder.ReplaceAllStringFunc(c.URL, func(name string) string { return escapeInURL(f[name]) })}
	fields := c.fields(who, f)
	form := url.Values{}
	for name, value := range fields {
		form.Set(name, fmt.Sprint(value))
	}
	var err error
	switch kind, _, _ := mime.ParseMediaType(c.Client.headers.Get("Content-Type")); {
	case c.Method == http.MethodGet && strings.Contains(q.url, "?"):
		q.url += "&" + form.Encode()
	case c.Method == http.MethodGet:
		q.url += "?" + form.Encode()
	case kind == formType:
		q.contentType, q.body = formType, []byte(form.Encode())
	default:
		q.contentType = "application/json"
		q.body, err = json.Marshal(fields)
	}
	return q, err
}

// escapeInURL makes a text one element of a path, or one value of a query.
func escapeInURL(text string) string {
	if text == "." || text == ".." {
		return strings.Repeat("%2E", len(text))
	}
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// fields returns the configured body, or else all that the client has.
func (c *CallbackConfig) fields(who *access.Credentials, f map[string]string) map[string]any {
	fields := make(map[string]any)
	for name, value := range c.Body {
		fields[name] = placeholder.ReplaceAllStringFunc(value, func(name string) string { return f[name] })
	}
	if len(fields) > 0 {
		return fields
	}
	for name, has := range map[string]bool{
		"clientid": true, "username": who.HasUsername, "password": who.HasPassword, "peerhost": false, "listener": false, "cert_common_name": false,
	} {
		if value := f["${"+name+"}"]; has || value != "" {
			fields[name] = value
		}
	}
	if fields["protocol"] = int(who.Version); who.Method != "" {
		fields["method"] = who.Method
	}
	return fields
}

func (c *CallbackConfig) newHTTPRequest(ctx context.Context, q *callbackRequest) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, c.Method, q.url, bytes.NewReader(q.body))
	if err != nil { // err has the URL, which may contain a password
		return nil, errRequest
	}
	c.Client.addHeaders(r)
	if r.Header.Set("Accept", "application/json"); q.body != nil {
		r.Header.Set("Content-Type", q.contentType)
	}
	return r, nil
}
