package api

import (
	"context"
	"net/http"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// Problems lists the present problems of the cluster.
type Problems interface {
	Check(context.Context) health.Report
}

func checkHealth(r *request) (health.Report, error) {
	if r.backend.Problems == nil {
		return health.Report{}, &Refusal{http.StatusNotFound, "this server does not check the cluster's health"}
	}
	return r.backend.Problems.Check(r.Context()), nil
}
