package auth

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// answer is the body of a response that allows a login.
type answer struct {
	Username *string  `json:"username"`
	ClientID string   `json:"client_id"`
	Groups   []string `json:"groups"`
	// ACL is nil if it is missing. A JSON null is not missing: it allows nothing.
	ACL json.RawMessage `json:"acl"`

	// These keys come from EMQX. ExpireAt is in seconds since 1970.
	ExpireAt         *int64         `json:"expire_at"`
	Superuser        any            `json:"is_superuser"`
	Attributes       map[string]any `json:"client_attrs"`
	ClientIDOverride string         `json:"clientid_override"`
	Zone             string         `json:"zone_override"`
}

// knownKeys are those of answer, and those that only explain a result.
var knownKeys = []string{
	"result", "username", "client_id", "groups", "acl", "expire_at", "is_superuser", "client_attrs", "clientid_override", "zone_override",
	"message", "msg", "reason",
}

// maxExpireAt is in the year 33658. A larger value is taken for a time in milliseconds, and refused.
const maxExpireAt = 1e12

// errRequest means that the back end works, but refuses this request (4xx).
var errRequest = errors.New("the back end rejected the request")

// response is a response with a status that can carry a result.
type response struct {
	status int
	json   []byte
}

// readResponse returns the status also with an error. A status among denials means "deny".
func readResponse(from *http.Response, denials []int) (_ response, err error) {
	r := response{status: from.StatusCode}
	switch kind, _, _ := mime.ParseMediaType(from.Header.Get("Content-Type")); {
	case r.status == http.StatusNoContent:
		r.json = []byte(`{"result": "allow"}`)
	case slices.Contains(denials, r.status):
		r.json = []byte(`{"result": "deny"}`)
	case r.status == http.StatusUnauthorized:
		err = errors.New("status 401: it does not accept the node's own credentials (headers-file); to deny a topic, it must answer 403")
	case r.status/100 == 4:
		err = fmt.Errorf("%w: status %d", errRequest, r.status)
	case r.status != http.StatusOK:
		err = fmt.Errorf("status %d: want 200 or 204", r.status)
	case kind != "application/json" && kind != formType:
		err = fmt.Errorf("content type %.40q: want application/json", from.Header.Get("Content-Type"))
	default:
		if r.json, err = readBounded(from.Body, maxAnswerBytes); err == nil && kind == formType {
			r.json, err = formAsJSON(r.json)
		}
	}
	return r, err
}

// result returns allow, deny or ignore.
func (r response) result() (string, error) {
	var a struct {
		Result string `json:"result"`
	}
	if err := json.Unmarshal(r.json, &a); err != nil {
		return "", fmt.Errorf("read the response: %w", err)
	}
	if a.Result != "allow" && a.Result != "deny" && a.Result != "ignore" {
		return "", fmt.Errorf("result %.20q: want allow, deny or ignore", a.Result)
	}
	return a.Result, nil
}

func formAsJSON(data []byte) ([]byte, error) {
	form, err := url.ParseQuery(strings.TrimSpace(string(data)))
	if err != nil {
		return nil, fmt.Errorf("read the response: %w", err)
	}
	object := make(map[string]string, len(form))
	for name, values := range form {
		object[name] = strings.Join(values, ",")
	}
	return json.Marshal(object)
}

// parseAnswer refuses unknown keys in an answer that allows, because they may be meant to restrict
// what the client may do. But an answer with is_superuser was written for EMQX, which ignores them.
func parseAnswer(data []byte) (*answer, error) {
	a, keys := &answer{}, map[string]json.RawMessage{}
	if err := json.Unmarshal(data, &keys); err != nil {
		return nil, fmt.Errorf("read the response: %w", err)
	}
	if err := json.Unmarshal(data, a); err != nil {
		return nil, fmt.Errorf("read the response: %w", err)
	}
	if a.Zone != "" {
		return nil, errors.New("read the response: zone_override: there are no zones; give the user limits instead")
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if keys["is_superuser"] == nil && !slices.Contains(knownKeys, strings.ToLower(key)) {
			return nil, fmt.Errorf("read the response: unknown key %.40q", key)
		}
	}
	return a, nil
}

// tenantAttribute is the attribute of a client with which EMQX names its namespace.
const tenantAttribute = "tns"

// identity returns the Identity for an answer that allows the client.
func (b *Callback) identity(a *answer, c *access.Credentials) (who *access.Identity, err error) {
	who = &access.Identity{By: "http", Username: c.Username, ClientID: cmp.Or(a.ClientID, a.ClientIDOverride), Groups: a.Groups}
	if a.Username != nil {
		who.Username = *a.Username
	}
	if err := validateNames(who); err != nil {
		return nil, errors.Join(errors.New("http: the response has an invalid user name, client identifier or group list"), err)
	}
	if len(a.Attributes) > 0 {
		if who.Claims, err = textClaims(a.Attributes); err != nil {
			return nil, fmt.Errorf("http: client_attrs of the response: want %d at most", maxClaims)
		}
	}
	if tenant, has := a.Attributes[tenantAttribute]; has { // an empty one must not make the client the operator's
		var ok bool
		if who.Tenant, ok = asString(tenant); !ok || who.Tenant == "" {
			return nil, fmt.Errorf("%w: client_attrs.%s of the response names no tenant", access.ErrNotAuthorized, tenantAttribute)
		}
	}
	if a.ExpireAt != nil {
		if *a.ExpireAt > maxExpireAt {
			return nil, fmt.Errorf("http: expire_at %d of the response: want seconds since 1970", *a.ExpireAt)
		}
		if who.Expires = time.Unix(*a.ExpireAt, 0); !who.Expires.After(b.config.Now()) {
			return nil, fmt.Errorf("%w: expired", access.ErrNotAuthorized)
		}
	}
	if who.Superuser, _ = parseBool(a.Superuser); who.Superuser { // as in EMQX, neither acl nor the back end binds it
		return who, nil
	}
	var acl any
	if a.ACL != nil {
		if err = json.Unmarshal(a.ACL, &acl); err == nil {
			who.Grants, err = readGrants(acl, grantPlaceholderValues(c, who, a.Attributes))
		}
		if err != nil {
			return nil, fmt.Errorf("http: acl of the response: %w", err)
		}
	}
	// As in EMQX, only a list of rules leaves the other topics open.
	if _, isList := acl.([]any); b.topics != nil && (isList || a.ACL == nil) {
		who.Topics = b.topics
	}
	return who, nil
}

// parseBool reads true and false, also as 1 and 0 and in strings, as databases return them.
func parseBool(v any) (is, ok bool) {
	s, _ := asString(v)
	is = s == "true" || s == "1"
	return is, is || s == "false" || s == "0"
}
