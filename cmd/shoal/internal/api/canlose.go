package api

import (
	"net/http"

	"github.com/shoalmq/shoal/cluster"
)

func canLose(r *request) (cluster.Loss, error) {
	if r.query.Node == "" {
		return cluster.Loss{}, &Refusal{http.StatusBadRequest, "a parameter is missing: want node"}
	}
	return r.backend.Nodes.CanLose(r.Context(), r.query.Node)
}
