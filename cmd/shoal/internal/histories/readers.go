package histories

import (
	"context"
	"fmt"

	shoalpb "github.com/shoalmq/shoal/proto"
)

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
