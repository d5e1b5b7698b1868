package devices

import (
	"context"
	"errors"
	"fmt"
)

// Forget returns these for one client or user. They follow its name.
var (
	ErrUnknown   = errors.New("is not in the list of devices")
	ErrConnected = errors.New("is connected: only a device that is offline can be forgotten")
)

// Forget removes a page of offline devices from all lists until they connect again, and returns them.
// Nodes that are down or missing learn of it later.
func (r *Registry) Forget(ctx context.Context, q Query) (Page, error) {
	defer r.hurry()()
	q.Offline = true
	s, err := r.find(ctx, q)
	if err != nil {
		return Page{}, err
	}
	if len(s.rows) == 0 {
		if q.Prefix == "" && q.Cursor == "" && len(s.failed) == 0 {
			return Page{}, r.whyNotFound(s.query)
		}
		return s.page(), nil
	}
	r.bury(s.rows, s.now)
	if err := r.save(ctx, false); err != nil {
		return Page{}, fmt.Errorf("save the table of devices: %w", err)
	}
	s.failed, s.notes = r.announce(ctx), nil
	return s.page(), nil
}

func (r *Registry) whyNotFound(q Query) error {
	q.Offline = false
	err := ErrUnknown
	r.eachClient(q.Client, func(w row) bool {
		if q.matchesName(w.key[1:]) && q.matches(&w, 0) {
			err = ErrConnected
		}
		return q.Client == ""
	})
	return err
}

// bury replaces records by tombstones, and those of their users, which would be listed in their place.
func (r *Registry) bury(rows []row, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.table
	for _, w := range rows {
		forget := func(x *record) { x.merge(w.record.tombstone(now), now) }
		t.update(t.ensure(w.key), local, now, forget)
		user := w.record.connection.user
		if w.record.connection.atMs == 0 { // from a session, which stands for the user of the same name
			user = w.key[1:]
		}
		if t.isUser(user) {
			t.update(t.ensure(userKind+user), local, now, forget)
		}
	}
}
