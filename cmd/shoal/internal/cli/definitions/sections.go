package definitions

import (
	"reflect"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// section is a key at the top of a file.
type section struct {
	key, doc string
	// shape is the type of the value. Its tags yaml and doc make the schema for editors.
	shape reflect.Type
	// read adds the value to the definitions. It gets no list or mapping without a value, but must refuse an empty text.
	read func(r *reader, value *yaml.Node)
	// write returns the value for an export, which yaml.Marshal takes. nil leaves the key out.
	write func(*types.Definitions) (any, error)
}

// sections is in the order of an export. They are read in this order too, each from all files before the next.
var sections = []section{
	{"name", "the name of the apply, by which --prune knows its things; default if missing", reflect.TypeFor[string](), (*reader).readName, writeName},
	{"tenants", "the tenants, whose clients see a broker of their own", reflect.SliceOf(reflect.StructOf(tenantFields())), (*reader).readTenants, writeTenants},
	{"users", "the users of the cluster, without secrets", reflect.TypeFor[[]userShape](), (*reader).readUsers, writeUsers},
	{"groups", "the groups that have rules", reflect.TypeFor[[]groupShape](), (*reader).readGroups, writeGroups},
	{"rules", "the access rules for everybody", reflect.TypeFor[[]types.Rule](), (*reader).readEverybody, writeEverybody},
	{"default", "allow or deny: what holds if no rule applies", reflect.TypeFor[string](), (*reader).readDefault, writeDefault},
	{"limits", "limits of users and groups; each key overrides the same one in shoal.yaml", reflect.TypeFor[storedLimits[config.UserLimits]](), readLimits, writeLimits},
	{"histories", "histories, as in shoal.yaml", reflect.TypeFor[[]config.History](), readHistories, writeHistories},
	{"connectors", "connectors, as in shoal.yaml; a key that names a file also takes env:NAME, (stored), or env:NAME or (stored)", reflect.TypeFor[[]config.Connector](), readConnectors, writeConnectors},
}
