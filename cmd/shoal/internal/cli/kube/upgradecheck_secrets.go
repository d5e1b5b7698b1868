package kube

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The job is a hook, so it sees each secret as it was before the upgrade. If the secret belongs to the same release,
// the upgrade may be what fixes it. So a fault in a secret must always leave a way to go on.

// splitFaults prints the faults that are in secrets. It returns the folders of these secrets, and the other faults.
func (u upgrade) splitFaults(faults []string, out io.Writer) (faulty, others []string) {
	dirs := slices.Sorted(maps.Keys(u.secrets))
	for _, fault := range faults {
		in := slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool { return !strings.Contains(fault, dir+"/") })
		if len(in) == 0 {
			others = append(others, fault)
			continue
		}
		fmt.Fprintf(out, "a node would not start with the secret %s as it is now: %s\n", u.secretNames(in), fault)
		faulty = append(faulty, in...)
	}
	slices.Sort(faulty)
	return slices.Compact(faulty), others
}

func (u upgrade) secretNames(dirs []string) string {
	var names []string
	for _, dir := range dirs {
		names = append(names, u.secrets[dir])
	}
	return strings.Join(names, ", ")
}

// judgeSecrets returns nil if the upgrade may go on although the secrets in these folders have faults.
func (u upgrade) judgeSecrets(ctx context.Context, k *kubernetes, faulty []string, out io.Writer) error {
	set, err := u.readSet(ctx, k)
	if err != nil {
		return fmt.Errorf("%w. %s", err, skipCheckHint)
	}
	names := u.secretNames(faulty)
	if set != nil && !u.changesPods(set) && u.podsAfter(set) == set.Spec.Replicas {
		_, err := fmt.Fprintf(out, "warning: going on, because the pods stay as they are. Unless this upgrade fixes the secret %s, fix it before a node restarts\n", names)
		return err
	}
	hash, err := u.hashSecrets(faulty)
	if err != nil {
		return fmt.Errorf("read the secret %s: %w. %s", names, err, skipCheckHint)
	}
	if hash == u.ignoreSecret {
		_, err := fmt.Fprintf(out, "warning: going on, because upgradeCheck.ignoreSecret has the hash of the secret %s\n", names)
		return err
	}
	return fmt.Errorf("the upgrade changes the pods, and a node would not start with the secret %s as it is now. Nothing was changed. "+
		"Fix the secret first. This job runs before the upgrade changes a secret: if this upgrade fixes it, set upgradeCheck.ignoreSecret=%s, "+
		"which holds only for the secret's present content. A rollback takes no values, and needs --no-hooks", names, hash)
}

// hashSecrets returns a hash of the files in these folders. Users commit it to Git, so it is short and slow to compute:
// it must not help to guess a password.
func (u upgrade) hashSecrets(dirs []string) (string, error) {
	var content strings.Builder
	for _, dir := range dirs {
		files, err := filepath.Glob(filepath.Join(dir, "[^.]*")) // the others are the kubelet's
		if err != nil {
			return "", err
		}
		for _, file := range files {
			data, err := os.ReadFile(file)
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&content, "%q %q %q\n", u.secrets[dir], filepath.Base(file), data)
		}
	}
	hash, err := pbkdf2.Key(sha256.New, content.String(), []byte("upgradeCheck.ignoreSecret"), 100_000, 5)
	return fmt.Sprintf("hash-%x", hash), err // with the prefix, YAML never reads it as a number
}
