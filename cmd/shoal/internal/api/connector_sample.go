package api

import (
	"cmp"
	"net/http"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

func testConnector(r *request, s types.ConnectorSample) (connector.Tested, error) {
	tested, err := withConnector(r, s.Name, func(c Connectors) (connector.Tested, error) {
		m, err := s.Message()
		if err != nil {
			err = &Refusal{http.StatusBadRequest, err.Error()}
		}
		isDraft := s.YAML != "" || len(s.Files) > 0
		if isDraft {
			err = cmp.Or(r.token.checkRole(Admin), err)
		}
		if err != nil {
			return connector.Tested{}, err
		}
		if t, ok := sparkplug.ParseTopic(m.Topic); ok && m.Birth == nil {
			m.Birth = findBirths(r, t)(m.Received)
		}
		if isDraft {
			return c.Preview(r.Context(), connector.Draft{Name: s.Name, YAML: s.YAML, Files: s.Files}, m)
		}
		return c.Test(r.Context(), s.Name, m)
	})
	r.logChange(err, "connector", s.Name)
	return tested, err
}
