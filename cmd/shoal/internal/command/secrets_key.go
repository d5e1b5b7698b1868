package command

import "crypto/rand"

// secretsKeyFile is the file for secrets-key-file.
const secretsKeyFile = "secrets.key"

// writeSecretsKey creates that file, unless it exists.
func (d clusterDir) writeSecretsKey() error {
	return d.writeIfMissing(secretsKeyFile, rand.Text()+rand.Text()+"\n", 0o600)
}
