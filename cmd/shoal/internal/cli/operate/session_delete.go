package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/url"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// This file previews the deletion of sessions, and deletes what a preview has listed.

// sessionsToDelete returns the sessions that a deletion with the parameters q would end, and their bound.
func (a *apiClient) sessionsToDelete(ctx context.Context, q url.Values) (all report.Page[report.Session], bound string, err error) {
	list, err := fetchList[report.Session](ctx, a, "sessions", maps.Clone(q), "", math.MaxInt)
	if err != nil {
		return all, "", err
	}
	all.Missing, all.Items = list.Missing, slices.DeleteFunc(list.Items, func(s report.Session) bool { return session.IsConnector(s.Client) })
	var names []string
	for _, s := range all.Items {
		names = append(names, s.Client)
	}
	slices.Sort(names)
	return all, types.RevisionOf(names), nil
}

func (a *apiClient) listToDelete(ctx context.Context, out io.Writer, q url.Values) error {
	all, bound, err := a.sessionsToDelete(ctx, q)
	if err != nil {
		return err
	}
	var queued uint64
	for _, s := range all.Items {
		queued += s.Queued
	}
	w := cli.NewTableWriter(out)
	writeSessions(w, all.Items)
	fmt.Fprintf(w, "\n%d would be deleted, with %d queued messages\n", len(all.Items), queued)
	if err = cmp.Or(w.Flush(), missingShardsError(all.Missing)); err == nil && len(all.Items) > 0 {
		printNote(a.cmd, boundHint("replace --dry-run with ", bound))
	}
	return err
}

// deleteListed is deleteAll for the sessions of --bound. It names each one, so that it spares those that appear meanwhile.
func (a *apiClient) deleteListed(ctx context.Context, what, kind string, q url.Values) (count int, err error) {
	all, bound, err := a.sessionsToDelete(ctx, q)
	if err = cmp.Or(checkBoundFlag(a.cmd), err, missingShardsError(all.Missing)); err != nil {
		return 0, err
	}
	if bound != a.cmd.Flag("bound").Value.String() {
		return 0, errors.New("nothing was deleted, because other sessions match than in the preview: repeat --dry-run")
	}
	q.Del("prefix")
	for _, s := range all.Items {
		q.Set("client", s.Client)
		n, err := a.deleteAll(ctx, what, kind, maps.Clone(q))
		if count += n; err != nil && !errors.As(err, new(notFoundError)) {
			return count, err
		}
	}
	return count, nil
}
