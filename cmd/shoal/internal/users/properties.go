package users

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tells an empty property of an imported record, which clears the user's, from a missing one, which leaves it.

// Properties is a set of the properties of a user.
type Properties uint8

// The properties that an import can set or clear. A certificate has its own rule: see importedPin.
const (
	PropertyDescription Properties = 1 << iota
	PropertyGroups
	PropertyClientID
	PropertyExpires
	PropertyDisabled
	PropertySecrets
	PropertyRules
	PropertyRole
)

var properties = []struct {
	is Properties
	// key and empty are the JSON of the property without a value.
	key, empty string
	hasValue   func(*UserRecord) bool
	copy       func(to, from *shoalpb.User)
}{
	{PropertyDescription, "description", `""`, func(r *UserRecord) bool { return r.Description != "" }, func(to, from *shoalpb.User) { to.Description = from.Description }},
	{PropertyGroups, "groups", "[]", func(r *UserRecord) bool { return len(r.Groups) > 0 }, func(to, from *shoalpb.User) { to.Groups = from.Groups }},
	{PropertyClientID, "client_id", `""`, func(r *UserRecord) bool { return r.ClientID != "" }, func(to, from *shoalpb.User) { to.ClientId = from.ClientId }},
	{PropertyExpires, "expires", "null", func(r *UserRecord) bool { return !r.Expires.IsZero() }, func(to, from *shoalpb.User) { to.ExpiresMs = from.ExpiresMs }},
	{PropertyDisabled, "disabled", "false", func(r *UserRecord) bool { return r.Disabled }, func(to, from *shoalpb.User) { to.Disabled = from.Disabled }},
	{PropertySecrets, "hashes", "[]", func(r *UserRecord) bool { return len(r.Hashes) > 0 || r.Password != "" }, copySecrets},
	{PropertyRules, "rules", "[]", func(r *UserRecord) bool { return len(r.Rules) > 0 }, func(to, from *shoalpb.User) { to.Rules = from.Rules }},
	{PropertyRole, "api_role", `""`, func(r *UserRecord) bool { return r.Role != "" }, func(to, from *shoalpb.User) { to.Role = from.Role }},
}

// copySecrets keeps the ids of the secrets that stay. A file that has only the older of two secrets ends no rotation.
func copySecrets(to, from *shoalpb.User) {
	old, oldHashes := to.Secrets, hashesOf(to)
	if len(from.Secrets) == 1 && len(old) > 1 && from.Secrets[0].Hash == old[0].Hash {
		return
	}
	to.Secrets = nil
	for _, secret := range from.Secrets {
		if i := slices.Index(oldHashes, secret.Hash); i >= 0 {
			to.Secrets = append(to.Secrets, old[i])
		} else {
			addSecret(to, secret.Hash, secret.CreatedMs)
		}
	}
}

// applyTo returns what the record makes of a user, which is nil if it is new. given has the record's values.
func (r *UserRecord) applyTo(old, given *shoalpb.User) *shoalpb.User {
	u := given
	if old != nil {
		u = proto.CloneOf(old)
		u.Certificate = given.Certificate
		for _, p := range properties {
			if r.Stated&p.is != 0 || p.hasValue(r) {
				p.copy(u, given)
			}
		}
	}
	if joined := slices.DeleteFunc(distinct(r.AddGroups), func(g string) bool { return slices.Contains(u.Groups, g) }); len(joined) > 0 {
		u = proto.CloneOf(u)
		u.Groups = append(joined, u.Groups...)
	}
	return u
}

// statedKeys finds the keys of a record as the decoder of UserRecord does. Only expires has no other empty value than null, so
// elsewhere null counts as missing.
type statedKeys struct {
	Description *ignored
	Groups      *ignored
	ClientID    *ignored `json:"client_id"`
	Expires     json.RawMessage
	Disabled    *ignored
	Hashes      *ignored
	Rules       *ignored
	Role        *ignored `json:"api_role"`
}

type ignored struct{}

func (*ignored) UnmarshalJSON([]byte) error { return nil }

func (k *statedKeys) properties() (stated Properties) {
	for i, isThere := range []bool{k.Description != nil, k.Groups != nil, k.ClientID != nil, k.Expires != nil, k.Disabled != nil, k.Hashes != nil, k.Rules != nil, k.Role != nil} {
		if isThere {
			stated |= properties[i].is
		}
	}
	return stated
}

// StatedIn returns the properties for which a record in JSON has keys.
func StatedIn(record []byte) Properties {
	var keys statedKeys
	_ = json.Unmarshal(record, &keys) // the decoder of the record reports what is invalid
	return keys.properties()
}

// UnmarshalJSON sets Stated in each record.
func (in *Import) UnmarshalJSON(data []byte) error {
	type request Import // without this method
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode((*request)(in)); err != nil {
		return err
	}
	var keys struct{ Users []statedKeys }
	if err := json.Unmarshal(data, &keys); err != nil {
		return err
	}
	for i := range min(len(in.Users), len(keys.Users)) {
		in.Users[i].Stated = keys.Users[i].properties()
	}
	return nil
}

// MarshalJSON writes the stated properties of each record, also the empty ones.
func (in Import) MarshalJSON() ([]byte, error) {
	records := make([]json.RawMessage, len(in.Users))
	for i := range in.Users {
		r := &in.Users[i]
		text, err := json.Marshal(r)
		if err != nil {
			return nil, err
		}
		for _, p := range properties {
			if r.Stated&p.is != 0 && !p.hasValue(r) {
				text = fmt.Appendf(text[:len(text)-1], ",%q:%s}", p.key, p.empty)
			}
		}
		records[i] = text
	}
	type request Import // without this method
	return json.Marshal(struct {
		request
		Users []json.RawMessage `json:"users"`
	}{request(in), records})
}
