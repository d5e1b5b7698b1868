package auth

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/lazyregexp"
)

const formType = "application/x-www-form-urlencoded"

// placeholder matches ${name}, which stands for a fact about the client, as in EMQX.
var placeholder = lazyregexp.New(`\$\{[^}]*\}`)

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

// loginPlaceholders are those of a request about a login.
var loginPlaceholders = []string{"${clientid}", "${username}", "${password}", "${peerhost}", "${peerport}", "${listener}", "${cert_common_name}", "${cert_subject}"}

// requestTemplate is a configured request, with placeholders in its URL, its body and the values of its headers.
type requestTemplate struct {
	url, method string
	body        map[string]string // nil if none is configured
	headers     http.Header
	// hasDefaultFields: nothing in it is about the client. Any other request has only what is configured, as in EMQX.
	hasDefaultFields bool
}

// placeholders returns those of all its parts.
func (t *requestTemplate) placeholders() []string {
	texts := append(slices.Collect(maps.Keys(t.body)), t.url)
	texts = slices.AppendSeq(texts, maps.Values(t.body))
	for _, values := range t.headers {
		texts = append(texts, values...)
	}
	var names []string
	for _, text := range texts {
		names = append(names, placeholder.FindAllString(text, -1)...)
	}
	slices.Sort(names)
	return names
}

// check completes the template, and refuses a method or a placeholder that is unknown.
func (t *requestTemplate) check(known []string) error {
	if t.method = cmp.Or(strings.ToUpper(t.method), http.MethodPost); t.method != http.MethodPost && t.method != http.MethodGet {
		return fmt.Errorf("method %q: want post or get", t.method)
	}
	names := t.placeholders()
	for _, name := range names {
		if slices.Contains(known, name) || strings.HasPrefix(name, attributePrefix) && slices.Contains(known, attributePrefix+"NAME}") {
			continue
		}
		want := strings.Join(known[:len(known)-1], ", ") + " or " + known[len(known)-1]
		if inHeaders := (&requestTemplate{headers: t.headers}).placeholders(); slices.Contains(inHeaders, name) {
			return fmt.Errorf("headers-file: %s: want %s; authorization can have a headers-file of its own", name, want)
		}
		return fmt.Errorf("%s: want %s", name, want)
	}
	if path, _, _ := strings.Cut(t.url, "?"); strings.Contains(path, "${password}") {
		return errors.New("url: ${password} is in the path, which the log may show; put it into body")
	}
	t.hasDefaultFields = t.body == nil && len(names) == 0
	return nil
}

// callbackRequest is the request about one client. It does not change.
type callbackRequest struct {
	url     string
	headers http.Header
	body    []byte // nil for GET
}

// key is equal for equal questions.
func (q *callbackRequest) key() []byte { return fmt.Appendf(nil, "%q%q%q", q.url, q.headers, q.body) }

// fill fills in the values of the placeholders. It fails for a value that the request cannot carry.
func (t *requestTemplate) fill(values map[string]string, defaultFields map[string]any) (*callbackRequest, error) {
	filled := func(text string) string {
		return placeholder.ReplaceAllStringFunc(text, func(name string) string { return values[name] })
	}
	q := &callbackRequest{
		url:     placeholder.ReplaceAllStringFunc(t.url, func(name string) string { return escapeInURL(values[name]) }),
		headers: http.Header{"Accept": {"application/json"}},
	}
	for name, texts := range t.headers {
		q.headers.Del(name)
		for _, text := range texts {
			if text = filled(text); strings.ContainsFunc(text, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7F }) {
				return nil, fmt.Errorf("the header %s would have a control character", name)
			}
			q.headers.Add(name, text)
		}
	}
	fields := defaultFields
	if !t.hasDefaultFields {
		fields = make(map[string]any, len(t.body))
		for _, name := range slices.Sorted(maps.Keys(t.body)) {
			fields[filled(name)] = filled(t.body[name])
		}
	}
	form := url.Values{}
	for name, value := range fields {
		form.Set(name, fmt.Sprint(value))
	}
	var err error
	switch kind, _, _ := mime.ParseMediaType(q.headers.Get("Content-Type")); {
	case t.method == http.MethodGet:
		q.headers.Del("Content-Type")
		q.url = withQuery(q.url, form.Encode())
	case kind == formType:
		q.body = []byte(form.Encode())
	default:
		if kind != "application/json" {
			q.headers.Set("Content-Type", "application/json")
		}
		q.body, err = json.Marshal(fields)
	}
	return q, err
}

func withQuery(address, query string) string {
	switch {
	case query == "":
		return address
	case strings.Contains(address, "?"):
		return address + "&" + query
	}
	return address + "?" + query
}

// escapeInURL makes a text one element of a path, or one value of a query.
func escapeInURL(text string) string {
	if text == "." || text == ".." {
		return strings.Repeat("%2E", len(text))
	}
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// loginFields returns all that a client has. f has the values of its placeholders.
func loginFields(who *access.Credentials, f map[string]string) map[string]any {
	fields := make(map[string]any)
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
