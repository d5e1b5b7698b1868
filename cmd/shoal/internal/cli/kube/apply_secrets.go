package kube

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/migrate/userfile"
)

// The keys of the secret. secretsKey has the table that an import writes. pendingKey has a line with the hash of each
// secret whose user the cluster has not confirmed yet.
const (
	secretsKey = "secrets.csv"
	pendingKey = "pending"
)

// userSecrets implements definitions.Secrets with a secret of Kubernetes. Only a pending secret is used again, because the
// request of a killed job may still create its user. A user that was deleted and returns gets a new one.
type userSecrets struct {
	ctx        context.Context // that of the job
	kubernetes *kubernetes
	name       string
	// isUsed: it has secrets that are new to the operator.
	isUsed bool
}

func (u *userSecrets) Provide(names []string) (hashes []string, err error) {
	err = u.change(func(data map[string][]byte) (bool, error) {
		byUser, _, err := userfile.ReadSecrets(data[secretsKey])
		if err != nil {
			return false, fmt.Errorf("%s: %w", secretsKey, err)
		}
		pending := map[string]bool{}
		for hash := range strings.FieldsSeq(string(data[pendingKey])) {
			pending[hash] = true
		}
		hashes = make([]string, len(names))
		for i, name := range names {
			if hashes[i] = auth.SecretHash(byUser[name]); !pending[hashes[i]] {
				byUser[name], hashes[i] = auth.NewSecret()
				pending[hashes[i]] = true
			}
		}
		data[secretsKey], data[pendingKey] = []byte(userfile.SecretsHeader), []byte(strings.Join(slices.Sorted(maps.Keys(pending)), "\n"))
		for _, name := range slices.Sorted(maps.Keys(byUser)) {
			data[secretsKey] = append(data[secretsKey], userfile.SecretLine(name, byUser[name])...)
		}
		return true, nil
	})
	return hashes, err
}

// Confirm also ends the pending secrets of users that the definitions no longer have.
func (u *userSecrets) Confirm([]string) error {
	return u.change(func(data map[string][]byte) (bool, error) {
		_, hasPending := data[pendingKey]
		delete(data, pendingKey)
		return hasPending, nil
	})
}

// change stores the secret if edit says that it has changed the data. It begins again if somebody else has written meanwhile.
func (u *userSecrets) change(edit func(data map[string][]byte) (isChanged bool, _ error)) (err error) {
	k := u.kubernetes
	for code := http.StatusConflict; code == http.StatusConflict && u.ctx.Err() == nil; {
		s := &secret{APIVersion: "v1", Kind: "Secret", Metadata: map[string]any{"name": u.name}, Type: "Opaque", Data: map[string][]byte{}}
		method, path := http.MethodPut, k.path("secrets", u.name)
		if code, err = k.call(u.ctx, http.MethodGet, path, nil, s); code == http.StatusNotFound {
			method, path = http.MethodPost, k.path("secrets", "")
		} else if err != nil {
			break
		}
		var isChanged bool
		if isChanged, err = edit(s.Data); err != nil || !isChanged {
			break
		}
		code, err = k.call(u.ctx, method, path, s, nil)
		u.isUsed = u.isUsed || err == nil
	}
	if err = cmp.Or(err, u.ctx.Err()); err != nil {
		return fmt.Errorf("secret %s: %w. If it is too large or damaged, save what it has, and delete it", u.name, err)
	}
	return nil
}
