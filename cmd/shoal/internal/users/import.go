package users

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/directory"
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
	result *ImportResult
}

// Import adds many users. Beside an error, it returns the results of those that it had finished.
func (s *Service) Import(ctx context.Context, in Import) (Imported, error) {
	if err := checkImportSize(in.Users); err != nil {
		return Imported{}, err
	}
	before, err := s.read(ctx)
	if err != nil {
		return Imported{}, err
	}
	results := make([]ImportResult, len(in.Users))
	seen := make(map[string]bool, len(in.Users))
	var part []imported
	var cost hashCost
	var keptPins []string
	doubts := s.newMistakes(before)
	size, done := 0, 0
	for i := range in.Users {
		r := &in.Users[i]
		u, err := s.readRecord(ctx, before, r)
		switch {
		case ctx.Err() != nil:
			return Imported{Results: results[:done]}, ctx.Err()
		case err != nil:
			results[i] = ImportResult{Status: ImportRefused, Reason: err.Error()}
		case seen[r.Name]:
			results[i] = ImportResult{Status: ImportRefused, Reason: "name: an earlier entry has the same one"}
		default:
			seen[r.Name] = true
			if pin := before.FindOrRemoved(r.Name).Decode().GetCertificate(); importedPin(pin, u.Certificate) != nextPin("", u.Certificate) {
				keptPins = append(keptPins, r.Name)
			}
			cost.add(u)
			doubts.check(r.Name, u)
			part, size = append(part, imported{r.Name, u, &results[i]}), size+len(r.Name)+u.SizeVT()
		}
		if len(part) == entryUsers || size >= entryBytes || i == len(in.Users)-1 {
			if err := s.importPart(ctx, &in, part); err != nil {
				return Imported{Results: results[:done]}, err
			}
			part, size, done = nil, 0, i+1
		}
	}
	return Imported{Results: results, Note: JoinNotes(s.note(before, slices.Collect(maps.Keys(seen))...), s.coldStartNote(cost), doubts.note(), keptPinsNote(keptPins))}, nil
}

func checkImportSize(records []UserRecord) error {
	passwords := 0
	for i := range records {
		if records[i].Password != "" {
			passwords++
		}
	}
	switch {
	case len(records) > MaxImportUsers:
		return refusal(TooLarge, "users: has %d entries; send at most %d at a time", len(records), MaxImportUsers)
	case passwords > MaxImportPasswords:
		return refusal(TooLarge, "users: has %d passwords, which are slow to hash; send at most %d at a time", passwords, MaxImportPasswords)
	}
	return nil
}

// readRecord checks a record and hashes its password. If the user has this password already, it keeps the hash.
func (s *Service) readRecord(ctx context.Context, all *directory.Users, r *UserRecord) (*shoalpb.User, error) {
	u, err := fromRecord(r, s.nowMs())
	switch {
	case err != nil || r.Password == "":
		return u, err
	case len(r.Hashes) > 0:
		return nil, errors.New("password: cannot be combined with hashes")
	}
	login := &access.Credentials{Username: r.Name, HasPassword: true, Password: []byte(r.Password)}
	hash, err := s.Logins.verifier.Limited(nil).Match(ctx, login, hashesOf(all.Find(r.Name).Decode()))
	if err != nil {
		_, hash, err = s.newSecret(r.Password, "")
	}
	addSecret(u, hash, s.nowMs())
	return u, err
}

// importPart stores users with one change, and sets their results.
func (s *Service) importPart(ctx context.Context, in *Import, part []imported) error {
	return s.change(ctx, func(all *directory.Users) (changes []*shoalpb.UserChange, _ error) {
		for _, x := range part {
			old, u := all.Find(x.name).Decode(), withPin(all, x.name, x.user, importedPin)
			switch {
			case old == nil:
				x.result.Status = ImportCreated
			case isSameUser(old, u):
				x.result.Status = ImportUnchanged
				continue
			case !in.Replace:
				x.result.Status = ImportExists
				continue
			default:
				x.result.Status, u = ImportReplaced, replacement(old, u)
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
		a.Disabled == b.Disabled && a.Role == b.Role && a.Certificate == b.Certificate &&
		slices.Equal(hashesOf(a), hashesOf(b)) && bytes.Equal(a.Rules.GetRules(), b.Rules.GetRules())
}

// replacement returns u with the history of old: when it was created, and the ids of the secrets that stay.
func replacement(old, u *shoalpb.User) *shoalpb.User {
	out := &shoalpb.User{
		Description: u.Description, Groups: u.Groups, ClientId: u.ClientId, ExpiresMs: u.ExpiresMs, Disabled: u.Disabled, Rules: u.Rules,
		Role: u.Role, Certificate: u.Certificate, CreatedMs: old.CreatedMs, LastSecret: old.LastSecret,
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

// Restore stores a part of a backup.
func (s *Service) Restore(ctx context.Context, part *shoalpb.BackupUsers) error {
	for _, c := range part.Changes {
		if err := checkRestored(c); err != nil {
			return refusal(Invalid, "users: %s: %v", access.Logged(listName(c.Name, c.Group)), err)
		}
	}
	return s.change(ctx, func(all *directory.Users) (changes []*shoalpb.UserChange, _ error) {
		for _, c := range part.Changes {
			switch old := all.Find(c.Name).Decode(); {
			case c.User.GetRemoved() && old == nil:
				c = &shoalpb.UserChange{Name: c.Name, User: remainderOf(c.User, c.User.Disabled), Create: true}
			case c.User.GetRemoved(): // the name was added again before the restore
				u := proto.CloneOf(old)
				u.Certificate = cmp.Or(old.Certificate, c.User.Certificate)
				c = s.store(all, c.Name, old, u)
			case c.Name != "":
				c = s.store(all, c.Name, old, withPin(all, c.Name, c.User, importedPin))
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
	case strings.HasPrefix(c.Group, backup.SecretsPrefix):
		return errors.New("no backup has unencrypted secrets of connectors")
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
