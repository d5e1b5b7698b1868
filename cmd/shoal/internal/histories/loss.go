package histories

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"

	"github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file says what lower limits, or the removal of a history, would delete.

// checkLossless returns a Conflict if the history would lose messages at once by the limits of want, or if want is nil, by
// its removal.
func (s *Service) checkLossless(ctx context.Context, i *shoalpb.HistoryInfo, want *shoalpb.HistoryDefinition) error {
	name := i.State.Definition.Name
	switch lost, err := s.countLost(ctx, i, want); {
	case err != nil || lost == 0:
		return err
	case want == nil:
		return Conflict{fmt.Errorf("history %s has %d messages: delete them with --force%s", name, lost, s.loserText(ctx, name, nil))}
	default:
		return Conflict{fmt.Errorf("these limits delete the oldest messages of history %s, about %d of %d: confirm that with --force%s",
			name, lost, i.Messages, s.loserText(ctx, name, want))}
	}
}

// countLost returns how many messages lie beyond the limits that want lowers, or all if want is nil. i may be nil. The count is
// exact for the size. For the age it takes the messages within a file for evenly spaced, but it is 0 only if none is too old.
func (s *Service) countLost(ctx context.Context, i *shoalpb.HistoryInfo, want *shoalpb.HistoryDefinition) (uint64, error) {
	if i == nil || want == nil {
		return i.GetMessages(), nil
	}
	now := i.State.Definition
	isSmaller, isShorter := want.MaxBytes < now.MaxBytes, want.MaxAgeMs != 0 && (now.MaxAgeMs == 0 || want.MaxAgeMs < now.MaxAgeMs)
	if now.MaxBytes == history.DefaultBytes { // unread messages may lie beyond any limit
		isSmaller = want.MaxBytes != now.MaxBytes
	}
	if !isSmaller && !isShorter {
		return 0, nil
	}
	var failure error
	first := sort.Search(int(i.End-i.First), func(n int) bool { // the first message that stays
		from := &shoalpb.HistoryCursor{Name: now.Name, Id: i.State.Id, Offset: i.First + uint64(n)}
		reply, err := s.node.Leads.AskHistory(ctx, &shoalpb.HistoryRequest{Name: now.Name, UnreadOf: []*shoalpb.HistoryCursor{from}})
		failure = cmp.Or(failure, err)
		return !slices.ContainsFunc(reply.GetUnread(), func(rest *shoalpb.HistoryUnread) bool {
			return isSmaller && rest.KeptBytes > want.MaxBytes || isShorter && rest.AgeMs > want.MaxAgeMs
		})
	})
	return min(history.Count(i.State, i.First, i.First+uint64(first)), i.Messages), failure
}

// loserText is a sentence about the reader that would lose most if a history got the limits of d, or were removed if d is
// nil. It is "" if the shards that answer know none.
func (s *Service) loserText(ctx context.Context, name string, d *shoalpb.HistoryDefinition) string {
	behind, _ := s.node.Inventory.FurthestBehind(ctx, name)
	var worst *shoalpb.HistoryUnread
	for _, u := range behind.Items {
		loses := d == nil || d.MaxBytes != 0 && u.KeptBytes > d.MaxBytes || d.MaxAgeMs != 0 && u.AgeMs > d.MaxAgeMs
		if loses && u.Messages > worst.GetMessages() {
			worst = u
		}
	}
	if worst == nil {
		return ""
	}
	return fmt.Sprintf(". Readers would lose messages: %.100q is furthest behind, with %d unread", worst.Client, worst.Messages)
}
