package types

import (
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
)

// Definitions say which tenants, users, groups, rules, limits, histories and connectors a cluster is to have.
type Definitions struct {
	// Name is that of the apply, which manages the things that it defines. It is "default" if missing.
	Name    string             `json:"name,omitempty"`
	Tenants []TenantDefinition `json:"tenants,omitempty"`
	Users   []UserDefinition   `json:"users,omitempty"`
	Groups  []GroupDefinition  `json:"groups,omitempty"`
	// Everybody: if it is missing, these definitions do not manage the rules for everybody and the default.
	Everybody  *EverybodyDefinition  `json:"everybody,omitempty"`
	Limits     []LimitsDefinition    `json:"limits,omitempty"`
	Histories  []definition.History  `json:"histories,omitempty"`
	Connectors []ConnectorDefinition `json:"connectors,omitempty"`
}

// DefaultApplyName is the name of Definitions that have none.
const DefaultApplyName = "default"

// UserDefinition is a user in Definitions. A missing property is empty.
type UserDefinition struct {
	Name        string   `json:"name"`
	Description string   `json:"description,omitempty"`
	Groups      []string `json:"groups,omitempty"`
	// ClientID is the only Client Identifier that the user may have.
	ClientID string `json:"client_id,omitempty"`
	// Expires is the user's end date.
	Expires time.Time `json:"expires,omitzero"`
	// Disabled: a user whom an operator has disabled stays so in any case.
	Disabled bool `json:"disabled,omitempty"`
	// Role lets the user log in to the console and the API.
	Role string `json:"role,omitempty" jsonschema:"enum=view,enum=read,enum=operate,enum=admin"`
	// Certificate is the SHA-256 fingerprint of the only certificate that stands for the user, or none. An operator's
	// restriction changes only to none.
	Certificate string `json:"certificate,omitempty"`
	Rules       []Rule `json:"rules,omitempty"`
	// Tenant is missing for a user of the operator.
	Tenant string `json:"tenant,omitempty"`
	// Hash is that of the secret of a new user, who otherwise has none. A user that exists keeps its secrets.
	Hash string `json:"hash,omitempty"`
}

// GroupDefinition is a group in Definitions. Users name their groups themselves.
type GroupDefinition struct {
	Name  string `json:"name"`
	Rules []Rule `json:"rules,omitempty"`
}

// EverybodyDefinition has the rules for everybody.
type EverybodyDefinition struct {
	Rules []Rule `json:"rules,omitempty"`
	// Default is what holds if no rule applies.
	Default string `json:"default,omitempty" jsonschema:"enum=allow,enum=deny"`
}

// ConnectorDefinition is a connector in Definitions.
//
// Files has secrets: never log it.
type ConnectorDefinition struct {
	Name string `json:"name"`
	// YAML is its keys as in the configuration file, in YAML or JSON. A key that names a file has the value (stored).
	YAML string `json:"yaml"`
	// Files are the contents of those files by their keys, as in ConnectorDraft. For one that is missing, the cluster keeps what it has.
	Files map[string]string `json:"files,omitempty"`
}
