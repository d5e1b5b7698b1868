package command

import (
	"crypto/rand"
	"os"
)

// secretsKeyFile is the file for secrets-key-file.
const secretsKeyFile = "secrets.key"

// writeSecretsKey creates that file, unless it exists.
func (d clusterDir) writeSecretsKey() error {
	return d.writeIfMissing(secretsKeyFile, rand.Text()+rand.Text()+"\n", 0o600)
}

// shareSecretsKey copies that file to the folder of a new node. A cluster from release 0.4.0 has none, and then its new
// nodes must have none either.
func (d clusterDir) shareSecretsKey(node clusterDir) (hasKey bool, err error) {
	if !d.has(secretsKeyFile) {
		return false, nil
	}
	key, err := os.ReadFile(d.path(secretsKeyFile))
	if err != nil {
		return false, err
	}
	return true, node.writeIfMissing(secretsKeyFile, string(key), 0o600)
}
