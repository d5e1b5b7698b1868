package users

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets users with a role log in to the HTTP API. DESIGN.md says why the cluster stores such logins.

const (
	// maxAPILogins bounds the logins of one user, whose record is decoded for each request.
	maxAPILogins = 50
	// apiLoginTime is longer than a shift.
	apiLoginTime = 14 * time.Hour
	// A token is tokenPrefix, the user's name in base64, a dot, and 130 random bits.
	tokenPrefix = "shoal-login."
)

// ErrNoLogin is the error for a password or token that gives no access. It wraps the reason, which is only for the log.
var ErrNoLogin = errors.New("no login")

var errNoRole = errors.New("the user has no role")

// MinRolePassword is the fewest characters of a password that opens the API.
const MinRolePassword = 12

var errShortPassword = fmt.Errorf("password: a user with a role needs one of at least %d characters, or a generated secret", MinRolePassword)

// CheckRolePassword refuses a chosen password that is too short for a user with this role. Both may be empty.
func CheckRolePassword(role, password string) error {
	if role != "" && password != "" && isShort([]byte(password)) {
		return errShortPassword
	}
	return nil
}

func isShort(password []byte) bool { return utf8.RuneCount(password) < MinRolePassword }

// unknownPasswordNote is for a user that gets a role, and of whose password the cluster has only a hash.
func unknownPasswordNote(u *shoalpb.User) string {
	if u.Role == "" || !slices.ContainsFunc(hashesOf(u), func(hash string) bool { return auth.StoredKind(hash) != "generated" }) {
		return ""
	}
	return fmt.Sprintf("the console and the API accept a user's password only if it has at least %d characters. shoal user passwd NAME sets another", MinRolePassword)
}

// APILogin is a valid login to the HTTP API.
type APILogin struct {
	User, Role, Token string
	// Expires is zero for a login without an end.
	Expires time.Time
	// Namespace is that of the user's tenant, nil for a user of the operator.
	Namespace *topic.Namespace
}

// IsLoginToken reports whether a text has the form of the token of an APILogin.
func IsLoginToken(text string) bool { return strings.HasPrefix(text, tokenPrefix) }

// parseToken returns the user of a token, and the sum by which its login is stored. The sum includes the user's tenant with its
// epoch, so the login does not return when the tenant is enabled or added again.
func parseToken(all *directory.Users, token string) (name string, sum []byte) {
	encoded, _, _ := strings.Cut(strings.TrimPrefix(token, tokenPrefix), ".")
	decoded, _ := base64.RawURLEncoding.DecodeString(encoded) // a damaged token has the sum of no login
	if t := all.Tenant(all.Find(string(decoded)).Decode().GetTenant()); t != nil {
		token = fmt.Sprintf("\n%s %d %d %s", t.Stored.Name, t.Stored.CreatedUs, t.Stored.Epoch, token) // no header has a line break
	}
	hash := sha256.Sum256([]byte(token))
	return string(decoded), hash[:]
}

// whyNoAPI returns why a user, which may be nil, cannot use the API.
func (s *Service) whyNoAPI(u *shoalpb.User) error {
	switch {
	case u == nil:
		return errors.New("the cluster has no such user")
	case u.Role == "":
		return errNoRole
	case s.Logins.hasPassed(u.ExpiresMs):
		return errExpired
	case u.Tenant != "" && s.Logins.Cluster.Users().Tenant(u.Tenant).IsLocked():
		return errors.New("the user's tenant is disabled or removed")
	}
	return whyNameLocked(u)
}

// LogIn checks a password, and returns a login that works at all nodes. With stay it has no end date.
func (s *Service) LogIn(ctx context.Context, c *access.Credentials, stay bool) (APILogin, error) {
	hash, err := s.checkPassword(ctx, c)
	if err == nil {
		err = s.Logins.Guesses.CountLogin(c.Username)
	}
	if err != nil {
		return APILogin{}, err
	}
	token := tokenPrefix + base64.RawURLEncoding.EncodeToString([]byte(c.Username)) + "." + rand.Text()
	_, sum := parseToken(s.Logins.Cluster.Users(), token)
	login := &shoalpb.APILogin{TokenSum: sum, Secret: directory.SecretSum(hash)}
	if !stay {
		login.ExpiresMs = s.nowMs() + apiLoginTime.Milliseconds()
	}
	err = s.editLogins(ctx, c.Username, func(list []*shoalpb.APILogin) []*shoalpb.APILogin {
		if len(list) >= maxAPILogins { // a wall screen has nobody to log in again
			i := max(0, slices.IndexFunc(list, func(l *shoalpb.APILogin) bool { return l.ExpiresMs != 0 }))
			list = slices.Delete(list, i, i+1)
		}
		return append(list, login)
	})
	if err != nil {
		return APILogin{}, err
	}
	return s.Identify(ctx, token) // the user may have been revoked during a slow hash
}

// checkPassword returns the hash that matches. For a user without access it checks no password, but takes as long, so that
// the API cannot serve to guess those of devices.
func (s *Service) checkPassword(ctx context.Context, c *access.Credentials) (hash string, _ error) {
	all, err := s.read(ctx)
	if err != nil {
		return "", err
	}
	u := all.Find(c.Username).Decode()
	why, verifier := s.whyNoAPI(u), s.Logins.verifier.Limited(s.Logins.Guesses.CountAtAPI)
	if why != nil {
		err = verifier.Decoy(ctx, c, decoyHashes(all, c.Username))
	} else if hash, err = verifier.Match(ctx, c, hashesOf(u)); errors.Is(err, access.ErrBadCredentials) {
		why = errors.New("wrong password")
	} else if err == nil && isShort(c.Password) { // a hash does not show the length, so only a login can enforce it
		why = errShortPassword
	}
	if why != nil && !errors.As(err, new(*TooManyGuesses)) {
		return "", fmt.Errorf("%w: %w", ErrNoLogin, why)
	}
	return hash, err
}

// Identify returns the login of a token, with the role that its user has now.
func (s *Service) Identify(ctx context.Context, token string) (APILogin, error) {
	all, err := s.read(ctx)
	if err != nil {
		return APILogin{}, err
	}
	name, sum := parseToken(all, token)
	u := all.Find(name).Decode()
	login := APILogin{User: name, Role: u.GetRole(), Token: token}
	if u.GetTenant() != "" {
		t := all.Tenant(u.Tenant)
		if t.IsLocked() {
			return APILogin{}, ErrNoLogin
		}
		login.Namespace = t.Namespace
	}
	for _, l := range s.validLogins(u) {
		if bytes.Equal(l.TokenSum, sum) {
			login.Expires = fromMs(l.ExpiresMs)
			return login, nil
		}
	}
	return APILogin{}, ErrNoLogin
}

// NamespaceOfTenant returns nil if there is no tenant of this name.
func (s *Service) NamespaceOfTenant(ctx context.Context, name string) (*topic.Namespace, error) {
	all, err := s.read(ctx)
	if err != nil || all.Tenant(name) == nil {
		return nil, err
	}
	return all.Tenant(name).Namespace, nil
}

// LogOut ends the login of a token at all nodes.
func (s *Service) LogOut(ctx context.Context, token string) error {
	name, sum := parseToken(s.Logins.Cluster.Users(), token)
	return s.editLogins(ctx, name, func(list []*shoalpb.APILogin) []*shoalpb.APILogin {
		return slices.DeleteFunc(list, func(l *shoalpb.APILogin) bool { return bytes.Equal(l.TokenSum, sum) })
	})
}

// editLogins changes the logins of a user, and leaves out those that are not valid.
func (s *Service) editLogins(ctx context.Context, name string, edit func([]*shoalpb.APILogin) []*shoalpb.APILogin) error {
	return s.change(ctx, func(all *directory.Users) ([]*shoalpb.UserChange, error) {
		old := all.Find(name).Decode()
		if old == nil {
			return nil, nil
		}
		u := proto.CloneOf(old)
		u.ApiLogins = edit(s.validLogins(u))
		if u.ApiLogins = s.validLogins(u); proto.Equal(old, u) {
			return nil, nil
		}
		return []*shoalpb.UserChange{{Name: name, User: u}}, nil
	})
}

// validLogins returns the logins of a user, which may be nil, that give access now.
func (s *Service) validLogins(u *shoalpb.User) (valid []*shoalpb.APILogin) {
	if s.whyNoAPI(u) != nil {
		return nil
	}
	var secrets []uint64
	for _, hash := range hashesOf(u) {
		secrets = append(secrets, directory.SecretSum(hash))
	}
	for _, l := range u.ApiLogins {
		if slices.Contains(secrets, l.Secret) && !s.Logins.hasPassed(l.ExpiresMs) {
			valid = append(valid, l)
		}
	}
	return valid
}

// passOnLogins gives u the logins of old that are valid before and after the change. So a login that has ended never
// returns, and none comes from a backup.
func (s *Service) passOnLogins(old, u *shoalpb.User) {
	if u.ApiLogins = nil; old.GetTenant() == u.Tenant {
		u.ApiLogins = s.validLogins(old)
	}
	u.ApiLogins = s.validLogins(u)
}
