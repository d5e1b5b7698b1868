package admin

import (
	"context"
	"io"
	"net/http"
	"reflect"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Users shows and changes the users, groups and rules that the cluster stores. A change returns when
// it is in force on all nodes.
type Users interface {
	List(context.Context, Query) (UserPage, error)
	Show(context.Context, Query) (User, error)
	Groups(context.Context, Query) (cluster.Page[Group], error)
	Add(context.Context, NewUser) (UserResult, error)
	Change(context.Context, UserChange) (UserResult, error)
	AddSecret(context.Context, NewSecret) (UserResult, error)
	RemoveSecret(context.Context, SecretRemoval) (UserResult, error)
	Remove(context.Context, Query) (Deleted, error)

	// Import returns, beside an error, the results of the users that it had finished.
	Import(context.Context, Import) (Imported, error)
	// Export writes a UserRecord for each selected user, and returns their number.
	Export(context.Context, Query, io.Writer) (int, error)
	// Restore stores a part of a backup.
	Restore(context.Context, *shoalpb.BackupUsers) error

	Rules(context.Context, Query) (RuleList, error)
	SetRules(context.Context, RulesChange) (RuleList, error)
	AddRule(context.Context, NewRule) (RuleList, error)
	RemoveRule(context.Context, RuleRemoval) (RuleList, error)
	CheckAccess(context.Context, AccessQuestion) (AccessAnswer, error)
}

// User is a user of the cluster, without its hashes.
type User struct {
	Name        string   `json:"name"`
	Description string   `json:"description,omitempty"`
	Groups      []string `json:"groups,omitempty"`
	// ClientID, if not empty, is the only Client Identifier that the user may have.
	ClientID  string    `json:"client_id,omitempty"`
	Expires   time.Time `json:"expires,omitzero"`
	Expired   bool      `json:"expired,omitempty"`
	Disabled  bool      `json:"disabled,omitempty"`
	Created   time.Time `json:"created"`
	Secrets   []Secret  `json:"secrets"`
	RuleCount int       `json:"rule_count"`
}

// Secret describes a password or a generated secret of a user.
type Secret struct {
	ID uint32 `json:"id"`
	// Kind is "generated", or the kind of the password's hash.
	Kind    string    `json:"kind"`
	Created time.Time `json:"created"`
}

// UserPage is a page of users, in the order of their names.
type UserPage struct {
	Items []User `json:"items"`
	Next  string `json:"next,omitempty"`
	// Total counts all users of the cluster.
	Total int    `json:"total"`
	Note  string `json:"note,omitempty"`
}

// Group is a group of users. It exists while it has members or rules.
type Group struct {
	Name      string `json:"name"`
	Members   int    `json:"members"`
	RuleCount int    `json:"rule_count"`
}

// UserResult is the answer to a change of a user.
type UserResult struct {
	User User `json:"user"`
	// Secret is a secret that the request has generated. It cannot be read again.
	Secret string `json:"secret,omitempty"`
	// Note is something that the operator should know.
	Note string `json:"note,omitempty"`
}

// NewUser is the body of a request to add a user. Without Password and Hash, a secret is generated.
type NewUser struct {
	Name        string    `json:"name"`
	Password    string    `json:"password,omitempty"`
	Hash        string    `json:"hash,omitempty"`
	Description string    `json:"description,omitempty"`
	Groups      []string  `json:"groups,omitempty"`
	ClientID    string    `json:"client_id,omitempty"`
	Expires     time.Time `json:"expires,omitzero"`
	Disabled    bool      `json:"disabled,omitempty"`
	Rules       []Rule    `json:"rules,omitempty"`
}

// UserChange is the body of a request to change a user. A nil field stays as it is, and an empty value
// clears it.
type UserChange struct {
	Name        string    `json:"name"`
	Description *string   `json:"description,omitempty"`
	Groups      *[]string `json:"groups,omitempty"`
	ClientID    *string   `json:"client_id,omitempty"`
	// Expires is a time in the form of RFC 3339.
	Expires  *string `json:"expires,omitempty"`
	Disabled *bool   `json:"disabled,omitempty"`
}

// NewSecret is the body of a request to give a user a new secret. Without Password and Hash, one is
// generated.
type NewSecret struct {
	Name     string `json:"name"`
	Password string `json:"password,omitempty"`
	Hash     string `json:"hash,omitempty"`
	// Keep keeps the present secret beside the new one.
	Keep bool `json:"keep,omitempty"`
}

// SecretRemoval is the body of a request to take a secret away.
type SecretRemoval struct {
	Name string `json:"name"`
	// ID is 0 for the older of two secrets.
	ID uint32 `json:"id,omitempty"`
}

// UserRecord is a user in an import or an export.
type UserRecord struct {
	Name        string    `json:"name"`
	Description string    `json:"description,omitempty"`
	Groups      []string  `json:"groups,omitempty"`
	ClientID    string    `json:"client_id,omitempty"`
	Expires     time.Time `json:"expires,omitzero"`
	Disabled    bool      `json:"disabled,omitempty"`
	Created     time.Time `json:"created,omitzero"`
	// Hashes have a form that auth.CheckHash accepts. An import may have a Password instead.
	Hashes   []string `json:"hashes,omitempty"`
	Password string   `json:"password,omitempty"`
	Rules    []Rule   `json:"rules,omitempty"`
}

// Import is the body of a request to add many users. It may be repeated.
type Import struct {
	Users []UserRecord `json:"users"`
	// Replace replaces users that exist and differ.
	Replace bool `json:"replace,omitempty"`
	// DryRun only says what would happen.
	DryRun bool `json:"dry_run,omitempty"`
}

// The limits of an Import. Each password takes a slow hash.
const (
	MaxImportUsers     = 5000
	MaxImportBytes     = 8 << 20
	MaxImportPasswords = 50
)

// Imported is the answer to an Import.
type Imported struct {
	// Results has one entry for each user, in order.
	Results []ImportResult `json:"results"`
	Note    string         `json:"note,omitempty"`
}

// ImportResult says what has happened to one user of an Import.
type ImportResult struct {
	Status string `json:"status"`
	Reason string `json:"reason,omitempty"`
}

// The values of ImportResult.Status.
const (
	ImportCreated   = "created"
	ImportUnchanged = "unchanged" // the user exists, and is equal
	ImportReplaced  = "replaced"
	ImportExists    = "exists" // the user exists and differs, and Replace is not set
	ImportRefused   = "refused"
)

// userEndpoints are the endpoints for users, groups and rules.
var userEndpoints = []endpoint{
	get("/api/v1/users", readUsers(Users.List), paged("prefix", "search", "group")...),
	post("/api/v1/users", changeUsers(Users.Add, NewUser.audited)),
	{method: http.MethodDelete, path: "/api/v1/users", role: Admin, params: paged("name", "prefix"), answer: reflect.TypeFor[Deleted](), serve: removeUsers},
	get("/api/v1/user", readUsers(Users.Show), "name"),
	post("/api/v1/user/change", changeUsers(Users.Change, UserChange.audited)),
	post("/api/v1/user/secret", changeUsers(Users.AddSecret, NewSecret.audited)),
	post("/api/v1/user/secret/remove", changeUsers(Users.RemoveSecret, SecretRemoval.audited)),
	postWithLimit("/api/v1/users/import", MaxImportBytes, changeUsers(Users.Import, Import.audited)).withLargeBody(),
	download("/api/v1/users/export", "users.jsonl", exportUsers, "prefix", "group"),
	get("/api/v1/groups", readUsers(Users.Groups), paged("prefix")...),
	get("/api/v1/rules", readUsers(Users.Rules), "user", "group"),
	post("/api/v1/rules", changeUsers(Users.SetRules, RulesChange.audited)),
	post("/api/v1/rules/add", changeUsers(Users.AddRule, NewRule.audited)),
	post("/api/v1/rules/remove", changeUsers(Users.RemoveRule, RuleRemoval.audited)),
	post("/api/v1/rules/check", checkAccess).withRole(View),
}

// withUsers calls a method of the backend's Users.
func withUsers[B, T any](r *request, method func(Users, context.Context, B) (T, error), argument B) (answer T, err error) {
	if r.backend.Users == nil {
		return answer, &Refusal{http.StatusNotFound, "this node has no users and rules of the cluster"}
	}
	return method(r.backend.Users, r.Context(), argument)
}

// readUsers returns the function of an endpoint that changes nothing.
func readUsers[T any](method func(Users, context.Context, Query) (T, error)) func(*request) (T, error) {
	return func(r *request) (T, error) { return withUsers(r, method, r.query) }
}

// changeUsers returns the function of an endpoint that changes something. audited returns what the audit
// log says about it, which must not include passwords, secrets or hashes.
func changeUsers[B, T any](method func(Users, context.Context, B) (T, error), audited func(B, T) []any) func(*request, B) (T, error) {
	return func(r *request, body B) (T, error) {
		answer, err := withUsers(r, method, body)
		r.logChange(err, audited(body, answer)...)
		return answer, err
	}
}

func removeUsers(r *request) (any, error) {
	q := r.query
	d, err := withUsers(r, Users.Remove, q)
	args := []any{"user", access.Logged(q.Name), "prefix", access.Logged(q.Prefix), "deleted", len(d.Items), "users", d.Items}
	if d.Note != "" {
		args = append(args, "note", d.Note)
	}
	r.logChange(err, args...)
	return d, err
}

func exportUsers(r *request, w io.Writer) error {
	q := r.query
	count, err := withUsers(r, func(u Users, ctx context.Context, w io.Writer) (int, error) { return u.Export(ctx, q, w) }, w)
	r.logChange(err, "prefix", access.Logged(q.Prefix), "group", access.Logged(q.Group), "exported", count)
	return err
}

// restoreUsers stores an encoded shoalpb.BackupUsers.
func restoreUsers(r *request, data []byte) error {
	part := &shoalpb.BackupUsers{}
	if err := part.UnmarshalVT(data); err != nil {
		return &Refusal{http.StatusBadRequest, "users: " + err.Error()}
	}
	_, err := withUsers(r, func(u Users, ctx context.Context, part *shoalpb.BackupUsers) (any, error) {
		return nil, u.Restore(ctx, part)
	}, part)
	r.logChange(err, "restore", "users", "records", len(part.Changes))
	return err
}

// audited returns the state of a user after a change. It is empty if the change has failed.
func (u *User) audited(name string) []any {
	args := []any{"user", access.Logged(name)}
	if u.Name == "" {
		return args
	}
	var secrets []uint32
	for _, s := range u.Secrets {
		secrets = append(secrets, s.ID)
	}
	args = append(args, "groups", u.Groups, "client", u.ClientID, "disabled", u.Disabled, "secret_ids", secrets)
	if !u.Expires.IsZero() {
		args = append(args, "expires", u.Expires)
	}
	return args
}

func (n NewUser) audited(r UserResult) []any {
	return append(r.User.audited(n.Name), "rules", auditedRules(n.Rules...))
}

func (c UserChange) audited(r UserResult) []any { return r.User.audited(c.Name) }

func (s NewSecret) audited(r UserResult) []any { return r.User.audited(s.Name) }

func (s SecretRemoval) audited(r UserResult) []any { return r.User.audited(s.Name) }

// maxAuditedUsers is how many replaced users one line of the audit log names.
const maxAuditedUsers = 100

// audited names the first and the last user, and some that were replaced. The names of a million would
// flood the log.
func (i Import) audited(done Imported) []any {
	counts := map[string]int{}
	var replaced []string
	for at, r := range done.Results {
		counts[r.Status]++
		if r.Status == ImportReplaced && len(replaced) < maxAuditedUsers {
			replaced = append(replaced, i.Users[at].Name)
		}
	}
	args := []any{"dry_run", i.DryRun}
	if n := len(i.Users); n > 0 {
		args = append(args, "first", access.Logged(i.Users[0].Name), "last", access.Logged(i.Users[n-1].Name))
	}
	for _, status := range []string{ImportCreated, ImportReplaced, ImportUnchanged, ImportExists, ImportRefused} {
		args = append(args, status, counts[status])
	}
	if len(replaced) > 0 {
		args = append(args, "replaced_users", replaced)
	}
	return args
}
