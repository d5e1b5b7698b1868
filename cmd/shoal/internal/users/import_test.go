package users

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// failingCluster has no users, and confirms only its first change.
type failingCluster struct {
	Cluster
	changes int
}

func (*failingCluster) CurrentUsers(context.Context) (*directory.Users, error) {
	return directory.NoUsers(), nil
}

func (c *failingCluster) ChangeUsers(_ context.Context, edit func(*directory.Users) ([]*shoalpb.UserChange, error)) error {
	_, err := edit(directory.NoUsers())
	if c.changes++; c.changes > 1 {
		return errors.New("no quorum")
	}
	return err
}

// TestFailedImportReportsWhatItStored: the audit log counts these results.
func TestFailedImportReportsWhatItStored(t *testing.T) {
	s := &Service{Logins: NewLogins(time.Now)}
	s.Logins.Cluster = &failingCluster{}
	var in types.Import
	for i := range entryUsers + 1 {
		in.Users = append(in.Users, types.UserRecord{Name: fmt.Sprint("u", i)})
	}
	done, err := s.Import(t.Context(), in)
	if err == nil || len(done.Results) != entryUsers || done.Results[entryUsers-1].Status != types.ImportCreated {
		t.Errorf("%d results, want %d and an error: %v", len(done.Results), entryUsers, err)
	}
}
