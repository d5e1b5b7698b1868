package api

import (
	"context"
	"errors"
	"net/http"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

// Connectors shows and steers the connectors of the cluster. The methods of connector.Manager say what each does.
type Connectors interface {
	connector.Tools
	List(context.Context) (report.Page[connector.Status], error)
	Status(ctx context.Context, name string) (connector.Status, error)
	Pause(ctx context.Context, name string) (connector.Status, error)
	Resume(ctx context.Context, name string) (connector.Status, error)
	Remove(ctx context.Context, name string, force bool) (connector.Status, error)
	SetAside(ctx context.Context, name, cursor string, limit int) (report.Page[connector.SetAsideMessage], error)
	Retry(context.Context, connector.Selection) (connector.Handled, error)
	Discard(context.Context, connector.Selection) (connector.Handled, error)
}

// withConnector calls f for the connector with a name, and converts its errors.
func withConnector[T any](r *request, name string, f func(Connectors) (T, error)) (answer T, err error) {
	if name == "" {
		return answer, &Refusal{http.StatusBadRequest, "name: is missing; want that of a connector"}
	}
	switch answer, err = f(r.backend.Connectors); {
	case errors.As(err, new(connector.NotFound)):
		err = &Refusal{http.StatusNotFound, err.Error()}
	case errors.As(err, new(connector.Conflict)):
		err = &Refusal{http.StatusConflict, err.Error()}
	case errors.As(err, new(connector.Invalid)):
		err = &Refusal{http.StatusBadRequest, err.Error()}
	}
	return answer, err
}

func listConnectors(r *request) (report.Page[connector.Status], error) {
	return r.backend.Connectors.List(r.Context())
}

func showConnector(r *request) (connector.Status, error) {
	return withConnector(r, r.query.Name, func(c Connectors) (connector.Status, error) { return c.Status(r.Context(), r.query.Name) })
}

func pauseConnector(r *request, b types.ConnectorName) (connector.Status, error) {
	s, err := withConnector(r, b.Name, func(c Connectors) (connector.Status, error) { return c.Pause(r.Context(), b.Name) })
	r.logChange(err, "connector", b.Name)
	return s, err
}

func resumeConnector(r *request, b types.ConnectorName) (connector.Status, error) {
	s, err := withConnector(r, b.Name, func(c Connectors) (connector.Status, error) { return c.Resume(r.Context(), b.Name) })
	r.logChange(err, "connector", b.Name)
	return s, err
}

func skipMessage(r *request, b connector.Skip) (connector.Skipped, error) {
	done, err := withConnector(r, b.Name, func(c Connectors) (connector.Skipped, error) { return c.Skip(r.Context(), b) })
	r.logChange(err, "connector", b.Name, "id", done.Message.ID, "set_aside", done.IsSetAside, "dropped", done.IsDropped)
	return done, err
}

func rewindConnector(r *request, b connector.Rewind) (connector.Status, error) {
	if err := b.Check(); err != nil {
		return connector.Status{}, &Refusal{http.StatusBadRequest, err.Error()}
	}
	s, err := withConnector(r, b.Name, func(c Connectors) (connector.Status, error) { return c.Rewind(r.Context(), b) })
	r.logChange(err, "connector", b.Name, "since", b.Since, "until", b.Until)
	return s, err
}

func removeConnector(r *request, b types.ConnectorRemoval) (connector.Status, error) {
	s, err := withConnector(r, b.Name, func(c Connectors) (connector.Status, error) { return c.Remove(r.Context(), b.Name, b.Force) })
	r.logChange(err, "connector", b.Name, "force", b.Force, "queued", s.Queued, "set_aside", s.SetAside)
	return s, err
}

func listSetAside(r *request) (report.Page[connector.SetAsideMessage], error) {
	q := r.query
	page, err := withConnector(r, q.Name, func(c Connectors) (report.Page[connector.SetAsideMessage], error) {
		return c.SetAside(r.Context(), q.Name, q.Cursor, q.Limit)
	})
	r.logRead(err, "connector", access.Logged(q.Name))
	return page, err
}

// handleSetAside returns the function of an endpoint that retries or discards messages.
func handleSetAside(handle func(Connectors, context.Context, connector.Selection) (connector.Handled, error)) func(*request, connector.Selection) (connector.Handled, error) {
	return func(r *request, s connector.Selection) (connector.Handled, error) {
		if err := s.Check(); err != nil {
			return connector.Handled{}, &Refusal{http.StatusBadRequest, err.Error()}
		}
		done, err := withConnector(r, s.Name, func(c Connectors) (connector.Handled, error) { return handle(c, r.Context(), s) })
		if !s.DryRun && (done.Messages > 0 || done.Next == "") { // a search may pass thousands of pages
			r.logChange(err, "connector", s.Name, "id", s.ID, "all", s.All, "messages", done.Messages, "topic", access.Logged(s.Topic), "reason", access.Logged(s.Reason))
		}
		return done, err
	}
}
