package report

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestPagesOfShards: a list of what is in several shards has every item once and in order,
// whatever the size of the pages, and although a shard may return less than it was asked for.
func TestPagesOfShards(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		last := rapid.Uint32Range(1, 4).Draw(t, "shards")
		first := rapid.Uint32Range(1, last).Draw(t, "first shard")
		in := make([][]string, last+1)
		var want []string
		for group := uint32(1); group <= last; group++ {
			for i := range rapid.IntRange(0, 5).Draw(t, "items") {
				in[group] = append(in[group], fmt.Sprintf("%d:%d", i, group)) // names may have the sign of cursors
			}
			if group >= first {
				want = append(want, in[group]...)
			}
		}
		limit := rapid.IntRange(1, 7).Draw(t, "limit")
		read := func(_ context.Context, group uint32, after string, limit int) (items []string, place string, more bool, err error) {
			rest := in[group][slices.Index(in[group], after)+1:]
			n := min(limit, rapid.IntRange(0, 5).Draw(t, "examined")+1, len(rest))
			if n == len(rest) {
				return rest, "", false, nil
			}
			return rest[:n], rest[n-1], true, nil
		}
		var got []string
		cursor := ""
		for pages := 0; ; pages++ {
			page, err := readPage(t.Context(), cursor, first, last, limit, read)
			if err != nil || len(page.Items) > limit || pages > 40 {
				t.Fatalf("page %d behind %q has %v, %v", pages, cursor, page.Items, err)
			}
			got = append(got, page.Items...)
			if cursor = page.Next; cursor == "" {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

// TestCursors: a cursor that somebody has made up is refused. An error of a shard ends the
// page, and is not taken for the end of the list.
func TestCursors(t *testing.T) {
	broken := errors.New("no leader")
	read := func(_ context.Context, group uint32, after string, _ int) ([]string, string, bool, error) {
		if group == 3 {
			return nil, "", false, broken
		}
		return []string{fmt.Sprint(group, after)}, "", false, nil
	}
	for cursor, want := range map[string]error{
		"": nil, "2:": nil, "2:a:b": nil, "3:a": broken,
		"2": ErrCursor, "0:a": ErrCursor, ":a": ErrCursor, "-1:a": ErrCursor, "x:a": ErrCursor, "4294967296:a": ErrCursor,
	} {
		last := uint32(2)
		if want == broken {
			last = 3
		}
		page, err := readPage(t.Context(), cursor, 1, last, 10, read)
		if !errors.Is(err, want) || page.Items == nil {
			t.Errorf("%q: %v, %v; want %v", cursor, page.Items, err, want)
		}
	}
}

// TestPageAsksFewShards: a list that finds nothing in many shards asks only some for each page.
func TestPageAsksFewShards(t *testing.T) {
	asked := 0
	read := func(context.Context, uint32, string, int) ([]string, string, bool, error) {
		asked++
		return nil, "", false, nil
	}
	const shards = 2*maxShardsPerPage + 1
	cursor := ""
	for page, want := range []int{maxShardsPerPage, 2 * maxShardsPerPage, shards} {
		p, err := readPage(t.Context(), cursor, 1, shards, 10, read)
		if cursor = p.Next; err != nil || asked != want || (cursor == "") != (asked == shards) {
			t.Errorf("page %d: %d shards were asked, want %d; %+v, %v", page, asked, want, p, err)
		}
	}
}

// TestPageWithoutShards: a list leaves out the shards that have no leader, and names them. All of them
// together wait for new leaders only once. A list of one shard fails.
func TestPageWithoutShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read := func(ctx context.Context, group uint32, _ string, _ int) ([]string, string, bool, error) {
			if group%2 == 0 {
				return []string{fmt.Sprint(group)}, "", false, nil
			}
			<-ctx.Done()
			return nil, "", false, fmt.Errorf("ask: %w", noLeaderError{peers.ErrNoLeader})
		}
		start := time.Now()
		page, err := readPage(t.Context(), "", 1, 6, 10, read)
		if err != nil || !slices.Equal(page.Items, []string{"2", "4", "6"}) || !slices.Equal(page.Missing, []string{"shard-1", "shard-3", "shard-5"}) {
			t.Errorf("%+v, %v", page, err)
		}
		if took := time.Since(start); took != groupQueryTimeout+2*minShardTimeout {
			t.Errorf("it took %v", took)
		}
		if _, err := readPage(t.Context(), "", 3, 3, 10, read); !errors.Is(err, peers.ErrNoLeader) {
			t.Errorf("one shard without a leader: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := readPage(ctx, "", 1, 6, 10, read); err == nil {
			t.Error("a caller who has gone got a list")
		}
	})
}

// TestOldLeaders: a leader of an older version ignores filters that it does not know. The answer
// is then not taken for that of the filters.
func TestOldLeaders(t *testing.T) {
	for _, c := range []struct {
		request *shoalpb.SessionsRequest
		knows   uint32
		want    bool
	}{
		{&shoalpb.SessionsRequest{Group: 3, Prefix: "a", After: "ab", Connected: true, Limit: 9}, 6, true},
		{&shoalpb.SessionsRequest{Group: 3, Away: true}, 6, false},
		{&shoalpb.SessionsRequest{Group: 3, MinQueued: 1}, 9, false},
		{&shoalpb.SessionsRequest{Group: 3, MinQueued: 1}, 10, true},
	} {
		if got := leaderKnowsAllFields(c.request, &shoalpb.SessionsReply{Knows: c.knows}); got != c.want {
			t.Errorf("%v, of which the leader knows %d fields: understood is %t", c.request, c.knows, got)
		}
	}
}
