package nodecmd

import (
	"crypto/rand"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/defined"
)

// secretsKeyFile is the file for secrets-key-file.
const secretsKeyFile = "secrets.key"

// writeSecretsKey creates that file, unless it exists.
func (d clusterDir) writeSecretsKey() error {
	return d.writeIfMissing(secretsKeyFile, rand.Text()+rand.Text()+"\n", 0o600)
}

// shareSecretsKeys gathers the keys of all copies of that file, and gives them to the copies that lack one. The operator
// may have changed any copy, and a backup may need any key. The folders of lost nodes are only read.
func (d clusterDir) shareSecretsKeys(nodes, lost []plannedNode, notes io.Writer) error {
	folders := []string{"."}
	for _, n := range slices.Concat(nodes, lost) {
		folders = append(folders, n.Folder)
	}
	copies := make([][]string, len(folders))
	for i, folder := range folders {
		if !d.has(folder, secretsKeyFile) {
			continue
		}
		keyring := defined.ReadKeyring(d.path(folder, secretsKeyFile))
		if keyring.Err != nil {
			return fmt.Errorf("%w; correct that file, or put a node's copy in its place", keyring.Err)
		}
		copies[i] = keyring.Lines()
	}
	keys := mergeKeys(copies)
	for i, folder := range folders[:1+len(nodes)] {
		isNode := i > 0
		lacksKey := slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(copies[i], key) })
		if !lacksKey || isNode && copies[i] == nil {
			continue
		}
		if err := d.write(filepath.Join(folder, secretsKeyFile), strings.Join(keys, "\n")+"\n", 0o600); err != nil {
			return err
		}
		if isNode {
			nodes[i-1].gotSecretsKeys = true
			fmt.Fprintf(notes, "note: %s has got more keys: copy it to its machine\n", d.path(folder, secretsKeyFile))
		}
	}
	return nil
}

// mergeKeys returns each key once. A key comes behind those that a copy has above it, since these are newer. Where the
// copies do not tell or disagree, the earlier copy decides.
func mergeKeys(copies [][]string) (merged []string) {
	for left := slices.Concat(copies...); len(left) > 0; {
		isNewest := func(key string) bool {
			return !slices.ContainsFunc(copies, func(keys []string) bool {
				at := slices.Index(keys, key)
				return at > 0 && slices.Contains(left, keys[at-1])
			})
		}
		next := left[max(slices.IndexFunc(left, isNewest), 0)]
		merged, left = append(merged, next), slices.DeleteFunc(left, func(key string) bool { return key == next })
	}
	return merged
}

// provideSecretsKey creates that file for a new cluster, if the folder is from release 0.4.0 and has none.
func (d clusterDir) provideSecretsKey(notes io.Writer) error {
	if d.has(secretsKeyFile) {
		return nil
	}
	fmt.Fprintf(notes, "note: %s is new. If the lost cluster had a secrets-key-file, add its lines to each node's copy, "+
		"or give the restored connectors their secrets again\n", d.path(secretsKeyFile))
	return d.writeSecretsKey()
}
