package api

import (
	"net/http"

	"github.com/shoalmq/shoal/cluster/report"
)

func canLose(r *request) (report.Loss, error) {
	if r.query.Node == "" {
		return report.Loss{}, &Refusal{http.StatusBadRequest, "a parameter is missing: want node"}
	}
	return r.backend.Nodes.CanLose(r.Context(), r.query.Node)
}
