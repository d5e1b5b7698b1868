package users

import (
	"time"
)

// Query selects users, groups or a list of rules.
type Query struct {
	// Name is that of one user, Prefix the beginning of several names.
	Name, Prefix string
	// User owns a list of rules. So does Group, which also selects its members.
	User, Group string
	// Search is a part of a user's name, description or Client Identifier.
	Search string
	// Cursor is the Next of the previous page, "" for the first.
	Cursor string
	Limit  int
}

// Deleted names the users that were removed. Next is "" if none is left.
type Deleted struct {
	Items      []string
	Next, Note string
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
	// Note is something that the operator should know. Only Show sets it.
	Note string `json:"note,omitempty"`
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

// NewUser is a request to add a user. Without Password and Hash, a secret is generated.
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

// UserChange is a request to change a user. A nil field stays as it is, and an empty value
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

// NewSecret is a request to give a user a new secret. Without Password and Hash, one is
// generated.
type NewSecret struct {
	Name     string `json:"name"`
	Password string `json:"password,omitempty"`
	Hash     string `json:"hash,omitempty"`
	// Keep keeps the present secret beside the new one.
	Keep bool `json:"keep,omitempty"`
}

// SecretRemoval is a request to take a secret away.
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

// Import is a request to add many users. It may be repeated.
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
