package command

import (
	"crypto/rand"
	"fmt"
	"io"
	"path/filepath"
)

// secretsKeyFile is the file for secrets-key-file.
const secretsKeyFile = "secrets.key"

// writeSecretsKey creates that file, unless it exists.
func (d clusterDir) writeSecretsKey() error {
	return d.writeIfMissing(secretsKeyFile, rand.Text()+rand.Text()+"\n", 0o600)
}

// recoverSecretsKey provides that file for a new cluster. A folder from release 0.4.0 may have it only with its nodes.
func (d clusterDir) recoverSecretsKey(lost []plannedNode, notes io.Writer) error {
	if d.has(secretsKeyFile) {
		return nil
	}
	for _, n := range lost {
		if d.has(n.Name, secretsKeyFile) {
			return d.copy(filepath.Join(n.Name, secretsKeyFile), secretsKeyFile, 0o600)
		}
	}
	fmt.Fprintf(notes, "note: %s is new. If the lost cluster had a secrets-key-file, add its lines to each node's copy, "+
		"or give the restored connectors their secrets again\n", d.path(secretsKeyFile))
	return d.writeSecretsKey()
}
