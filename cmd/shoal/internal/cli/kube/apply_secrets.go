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

func (u *userSecrets) Provide(names []string) error {
	return u.change(func(byUser map[string]string, pending map[string]bool) bool {
		for _, name := range names {
			if !pending[auth.SecretHash(byUser[name])] {
				secret, hash := auth.NewSecret()
				byUser[name], pending[hash] = secret, true
			}
		}
		return true
	})
}

func (u *userSecrets) Pending() (hashes map[string]string, err error) {
	err = u.change(func(byUser map[string]string, pending map[string]bool) bool {
		hashes = userfile.PendingHashes(byUser, pending)
		return false
	})
	return hashes, err
}

// Confirm also ends the pending secrets of users that the definitions no longer have.
func (u *userSecrets) Confirm(_, useless []string) error {
	return u.change(func(byUser map[string]string, pending map[string]bool) bool {
		for _, name := range useless {
			delete(byUser, name)
		}
		hasPending := len(pending) > 0
		clear(pending)
		return hasPending
	})
}

// editSecrets lets edit change the secrets by user, and the hashes of the pending ones.
func editSecrets(data map[string][]byte, edit secretsEdit) (isChanged bool, _ error) {
	byUser, _, err := userfile.ReadSecrets(data[secretsKey])
	if err != nil {
		return false, fmt.Errorf("%s: %w", secretsKey, err)
	}
	pending := map[string]bool{}
	for hash := range strings.FieldsSeq(string(data[pendingKey])) {
		pending[hash] = true
	}
	isChanged = edit(byUser, pending)
	data[secretsKey], data[pendingKey] = userfile.SecretsTable(byUser), []byte(strings.Join(slices.Sorted(maps.Keys(pending)), "\n"))
	if len(pending) == 0 {
		delete(data, pendingKey)
	}
	return isChanged, nil
}

type secretsEdit func(byUser map[string]string, pending map[string]bool) (isChanged bool)

// change stores the secret if edit says that it has changed the data. It begins again if somebody else has written meanwhile.
func (u *userSecrets) change(edit secretsEdit) (err error) {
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
		if isChanged, err = editSecrets(s.Data, edit); err != nil || !isChanged {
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
