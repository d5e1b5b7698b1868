package users

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/admin"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// One change of an import has at most entryUsers users and about entryBytes. Routes wait while it is applied,
// and the next one is made only when all nodes have it. So an import cannot outrun a node, which would lose
// its lease.
const (
	entryUsers = 1000
	entryBytes = 256 << 10
)

// imported is a valid entry of an import.
type imported struct {
	name   string
	user   *shoalpb.User
	result *admin.ImportResult
}

// Import is part of admin.Users.
func (s *Service) Import(ctx context.Context, in admin.Import) (admin.Imported, error) {
	if err := checkImportSize(in.Users); err != nil {
		return admin.Imported{}, err
	}
	before, err := s.read(ctx)
	if err != nil {
		return admin.Imported{}, err
	}
	results := make([]admin.ImportResult, len(in.Users))
	seen := make(map[string]bool, len(in.Users))
	var part []imported
	size, done := 0, 0
	for i := range in.Users {
		r := &in.Users[i]
		u, err := s.readRecord(ctx, before, r)
		switch {
		case ctx.Err() != nil:
			return admin.Imported{Results: results[:done]}, ctx.Err()
		case err != nil:
			results[i] = admin.ImportResult{Status: admin.ImportRefused, Reason: err.Error()}
		case seen[r.Name]:
			results[i] = admin.ImportResult{Status: admin.ImportRefused, Reason: "name: an earlier entry has the same one"}
		default:
			seen[r.Name] = true
			part, size = append(part, imported{r.Name, u, &results[i]}), size+len(r.Name)+u.SizeVT()
		}
		if len(part) == entryUsers || size >= entryBytes || i == len(in.Users)-1 {
			if err := s.importPart(ctx, &in, part); err != nil {
				return admin.Imported{Results: results[:done]}, err
			}
			part, size, done = nil, 0, i+1
		}
	}
	return admin.Imported{Results: results, Note: s.note(before)}, nil
}

func checkImportSize(records []admin.UserRecord) error {
	passwords := 0
	for i := range records {
		if records[i].Password != "" {
			passwords++
		}
	}
	switch {
	case len(records) > admin.MaxImportUsers:
		return refusal(http.StatusRequestEntityTooLarge, "users: has %d entries; send at most %d at a time", len(records), admin.MaxImportUsers)
	case passwords > admin.MaxImportPasswords:
		return refusal(http.StatusRequestEntityTooLarge, "users: has %d passwords, which are slow to hash; send at most %d at a time", passwords, admin.MaxImportPasswords)
	}
	return nil
}

// readRecord checks a record and hashes its password. If the user has this password already, it keeps the hash.
func (s *Service) readRecord(ctx context.Context, all *directory.Users, r *admin.UserRecord) (*shoalpb.User, error) {
	u, err := fromRecord(r, s.nowMs())
	switch {
	case err != nil || r.Password == "":
		return u, err
	case len(r.Hashes) > 0:
		return nil, errors.New("password: cannot be combined with hashes")
	}
	login := &access.Credentials{Username: r.Name, HasPassword: true, Password: []byte(r.Password)}
	hash, err := s.Logins.verifier.Match(ctx, login, hashesOf(all.Find(r.Name).Decode()))
	if err != nil {
		_, hash, err = s.newSecret(r.Password, "")
	}
	addSecret(u, hash, s.nowMs())
	return u, err
}

// importPart stores users with one change, and sets their results.
func (s *Service) importPart(ctx context.Context, in *admin.Import, part []imported) error {
	return s.change(ctx, func(all *directory.Users) (changes []*shoalpb.UserChange, _ error) {
		for _, x := range part {
			old, u := all.Find(x.name).Decode(), x.user
			switch {
			case old == nil:
				x.result.Status = admin.ImportCreated
			case isSameUser(old, u):
				x.result.Status = admin.ImportUnchanged
				continue
			case !in.Replace:
				x.result.Status = admin.ImportExists
				continue
			default:
				x.result.Status, u = admin.ImportReplaced, replacement(old, u)
			}
			if !in.DryRun {
				changes = append(changes, s.store(all, x.name, old, u))
			}
		}
		return changes, nil
	})
}

// isSameUser compares what an operator can set.
func isSameUser(a, b *shoalpb.User) bool {
	return a.Description == b.Description && slices.Equal(a.Groups, b.Groups) && a.ClientId == b.ClientId && a.ExpiresMs == b.ExpiresMs &&
		a.Disabled == b.Disabled && slices.Equal(hashesOf(a), hashesOf(b)) && bytes.Equal(a.Rules.GetRules(), b.Rules.GetRules())
}

// replacement returns u with the history of old: when it was created, and the ids of the secrets that stay.
func replacement(old, u *shoalpb.User) *shoalpb.User {
	out := &shoalpb.User{
		Description: u.Description, Groups: u.Groups, ClientId: u.ClientId, ExpiresMs: u.ExpiresMs, Disabled: u.Disabled, Rules: u.Rules,
		CreatedMs: old.CreatedMs, LastSecret: old.LastSecret,
	}
	for _, secret := range u.Secrets {
		if i := slices.Index(hashesOf(old), secret.Hash); i >= 0 {
			out.Secrets = append(out.Secrets, old.Secrets[i])
		} else {
			addSecret(out, secret.Hash, secret.CreatedMs)
		}
	}
	return out
}

// Restore is part of admin.Users.
func (s *Service) Restore(ctx context.Context, part *shoalpb.BackupUsers) error {
	for _, c := range part.Changes {
		if err := checkRestored(c); err != nil {
			return refusal(http.StatusBadRequest, "users: %s: %v", access.Logged(listName(c.Name, c.Group)), err)
		}
	}
	return s.change(ctx, func(all *directory.Users) (changes []*shoalpb.UserChange, _ error) {
		for _, c := range part.Changes {
			if c.Name != "" {
				c = s.store(all, c.Name, all.Find(c.Name).Decode(), c.User)
			}
			changes = append(changes, c)
		}
		return changes, nil
	})
}

func checkRestored(c *shoalpb.UserChange) error {
	list := c.Rules
	switch {
	case c.Name == "" && c.User != nil, c.Name != "" && c.User == nil:
		return errors.New("the record is incomplete")
	case c.Name != "":
		if err := checkUser(c.Name, c.User); err != nil {
			return err
		}
		list = c.User.Rules
	}
	specs, err := decodeRules(list)
	if err == nil {
		_, err = encodeRules(specs, "")
	}
	return err
}
