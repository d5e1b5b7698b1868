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
	// read adds the value, which is not null, to the definitions.
	read func(r *reader, value *yaml.Node)
	// write returns the value for an export, which yaml.Marshal takes. nil leaves the key out.
	write func(*types.Definitions) (any, error)
}

// sections is in the order of an export. They are read in this order too, each from all files before the next.
var sections = []section{
	{"histories", "histories, as in shoal.yaml", reflect.TypeFor[[]config.History](), readHistories, writeHistories},
	{"connectors", "connectors, as in shoal.yaml; a key that names a file also takes env:NAME, (stored), or env:NAME or (stored)", reflect.TypeFor[[]config.Connector](), readConnectors, writeConnectors},
}
