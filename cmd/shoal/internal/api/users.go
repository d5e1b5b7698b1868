package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"reflect"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Users shows and changes the users, groups and rules that the cluster stores. A change returns when
// it is in force on all nodes.
type Users interface {
	List(context.Context, Query) (UserPage, error)
	Show(context.Context, Query) (User, error)
	Groups(context.Context, Query) (report.Page[Group], error)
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

// The requests and answers about users and groups.
type (
	User          = users.User
	Secret        = users.Secret
	UserPage      = users.UserPage
	Group         = users.Group
	UserResult    = users.UserResult
	NewUser       = users.NewUser
	UserChange    = users.UserChange
	NewSecret     = users.NewSecret
	SecretRemoval = users.SecretRemoval
	UserRecord    = users.UserRecord
	Import        = users.Import
	Imported      = users.Imported
	ImportResult  = users.ImportResult
	Properties    = users.Properties
)

// The limits of an Import. Each password takes a slow hash.
const (
	MaxImportUsers     = users.MaxImportUsers
	MaxImportBytes     = 8 << 20
	MaxImportPasswords = users.MaxImportPasswords
)

// The values of ImportResult.Status.
const (
	ImportCreated   = users.ImportCreated
	ImportUnchanged = users.ImportUnchanged
	ImportReplaced  = users.ImportReplaced
	ImportExists    = users.ImportExists
	ImportRefused   = users.ImportRefused
)

// The properties that an import can set or clear.
const (
	PropertyDescription = users.PropertyDescription
	PropertyGroups      = users.PropertyGroups
	PropertyClientID    = users.PropertyClientID
	PropertyExpires     = users.PropertyExpires
	PropertyDisabled    = users.PropertyDisabled
	PropertySecrets     = users.PropertySecrets
	PropertyRules       = users.PropertyRules
	PropertyRole        = users.PropertyRole
)

// StatedIn returns the properties for which a UserRecord in JSON has keys.
func StatedIn(record []byte) Properties { return users.StatedIn(record) }

// CheckRolePassword refuses a chosen password that is too short for a user with this role. Both may be empty.
func CheckRolePassword(role, password string) error { return users.CheckRolePassword(role, password) }

// userEndpoints are the endpoints for users, groups and rules.
var userEndpoints = []endpoint{
	get("/api/v1/users", readUsers(Users.List), paged("prefix", "search", "group")...),
	post("/api/v1/users", changeUsers(Users.Add, auditedNewUser)),
	{method: http.MethodDelete, path: "/api/v1/users", role: Admin, params: paged("name", "prefix", "delete_sessions"), answer: reflect.TypeFor[Deleted](), serve: removeUsers},
	get("/api/v1/user", readUsers(Users.Show), "name"),
	post("/api/v1/user/change", changeUsers(Users.Change, auditedUserChange)),
	post("/api/v1/user/secret", changeUsers(Users.AddSecret, auditedNewSecret)),
	post("/api/v1/user/secret/remove", changeUsers(Users.RemoveSecret, auditedSecretRemoval)),
	postWithLimit("/api/v1/users/import", MaxImportBytes, changeUsers(Users.Import, auditedImport)).withLargeBody(),
	download("/api/v1/users/export", "users.jsonl", exportUsers, "prefix", "group"),
	get("/api/v1/groups", readUsers(Users.Groups), paged("prefix")...),
	get("/api/v1/rules", readRules, "user", "group"),
	post("/api/v1/rules", changeUsers(Users.SetRules, auditedRulesChange)),
	post("/api/v1/rules/add", changeUsers(Users.AddRule, auditedNewRule)),
	post("/api/v1/rules/remove", changeUsers(Users.RemoveRule, auditedRuleRemoval)),
	post("/api/v1/rules/check", checkAccess).withRole(View),
}

// withUsers calls a method of the backend's Users.
func withUsers[B, T any](r *request, method func(Users, context.Context, B) (T, error), argument B) (answer T, err error) {
	if r.backend.Users == nil {
		return answer, &Refusal{http.StatusNotFound, "this node has no users and rules of the cluster"}
	}
	answer, err = method(r.backend.Users, r.Context(), argument)
	if refused, ok := errors.AsType[*users.Refusal](err); ok {
		err = &Refusal{refusalStatus[refused.Cause], refused.Reason}
	}
	return answer, err
}

var refusalStatus = map[users.Cause]int{
	users.Invalid:  http.StatusBadRequest,
	users.NotFound: http.StatusNotFound,
	users.Conflict: http.StatusConflict,
	users.TooLarge: http.StatusRequestEntityTooLarge,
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
	if q.DeleteSessions {
		args = append(args, "deleted_sessions", d.SessionCount)
	}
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
	if err := r.decodePart("users", data, part); err != nil {
		return err
	}
	records := len(part.Changes)
	err := restoreDefinitions(r, part)
	if err == nil {
		_, err = withUsers(r, func(u Users, ctx context.Context, part *shoalpb.BackupUsers) (any, error) {
			return nil, u.Restore(ctx, part)
		}, part)
	}
	r.logChange(err, "restore", "users", "records", records)
	return err
}

// auditedUser returns the state of a user after a change. It is empty if the change has failed.
func auditedUser(u *User, name string) []any {
	args := []any{"user", access.Logged(name)}
	if u.Name == "" {
		return args
	}
	var secrets []uint32
	for _, s := range u.Secrets {
		secrets = append(secrets, s.ID)
	}
	args = append(args, "groups", u.Groups, "client", u.ClientID, "disabled", u.Disabled, "secret_ids", secrets)
	if u.Role != "" {
		args = append(args, "user_role", u.Role)
	}
	if u.Certificate != "" {
		args = append(args, "certificate", u.Certificate)
	}
	if !u.Expires.IsZero() {
		args = append(args, "expires", u.Expires)
	}
	return args
}

func auditedNewUser(n NewUser, r UserResult) []any {
	return append(auditedUser(&r.User, n.Name), "rules", auditedRules(n.Rules...))
}

func auditedUserChange(c UserChange, r UserResult) []any { return auditedUser(&r.User, c.Name) }

func auditedNewSecret(s NewSecret, r UserResult) []any { return auditedUser(&r.User, s.Name) }

func auditedSecretRemoval(s SecretRemoval, r UserResult) []any { return auditedUser(&r.User, s.Name) }

// maxAuditedUsers is how many replaced users one line of the audit log names.
const maxAuditedUsers = 100

// auditedImport names the first and the last user, some that were replaced, and all with roles. The names of a million would
// flood the log.
func auditedImport(i Import, done Imported) []any {
	counts := map[string]int{}
	var replaced, withRoles []string
	for at, r := range done.Results {
		counts[r.Status]++
		if r.Status == ImportReplaced && len(replaced) < maxAuditedUsers {
			replaced = append(replaced, i.Users[at].Name)
		}
		if u := &i.Users[at]; u.Role != "" && (r.Status == ImportCreated || r.Status == ImportReplaced) {
			withRoles = append(withRoles, u.Role+":"+u.Name)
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
	if len(withRoles) > 0 {
		args = append(args, "user_roles", withRoles)
	}
	return args
}
