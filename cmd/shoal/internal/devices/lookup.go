package devices

import "context"

// Lookup returns for each query the device that it selects, or nil if it selects none or several. It asks
// the other nodes only once.
func (r *Registry) Lookup(ctx context.Context, queries []Query) []*Device {
	found := make([]*Device, len(queries))
	cursor := ""
	for i, q := range queries {
		if q.Client == "" && q.User == "" {
			continue
		}
		q.Cursor, q.Limit, cursor = cursor, 2, clientKind+":"
		if page, err := r.List(ctx, q); err == nil && len(page.Items) == 1 {
			found[i] = &page.Items[0]
		}
	}
	return found
}
