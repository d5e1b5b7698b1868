package histories

import (
	"encoding/json"
	"os"
	"reflect"

	"github.com/shoalmq/shoal/storage/durable"
)

// appliedName is the name of the appliedFile in the data directory.
const appliedName = "declared-histories"

// appliedFile has the declarations that this node last applied to its cluster. Without it the node counts as new, which
// deletes nothing. So a file that is missing, damaged or of another cluster is no error.
type appliedFile struct {
	path      string
	Cluster   string                `json:"cluster"`
	Histories map[string]Definition `json:"histories"`
}

// load reads the file, unless it has done so for this cluster.
func (f *appliedFile) load(cluster string) {
	if f.Histories != nil && f.Cluster == cluster {
		return
	}
	text, err := os.ReadFile(f.path)
	if err != nil || json.Unmarshal(text, f) != nil || f.Cluster != cluster || f.Histories == nil {
		f.Cluster, f.Histories = cluster, map[string]Definition{}
	}
}

// note records that the node has applied d.
func (f *appliedFile) note(d Definition) error {
	if reflect.DeepEqual(f.Histories[d.Name], d) {
		return nil
	}
	f.Histories[d.Name] = d
	text, err := json.Marshal(f)
	if err == nil {
		err = durable.ReplaceFile(os.OpenFile, f.path, append(text, '\n'))
	}
	if err != nil {
		_ = os.Remove(f.path) // or the next start would take d for a new decision
	}
	return err
}
