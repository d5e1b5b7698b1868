package api

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// The metrics of each tenant are not in /metrics: there may be many, and that page needs no login by default.
var tenantMetricsEndpoint = endpoint{method: http.MethodGet, path: "/api/v1/metrics/tenants", role: View, respond: (*Server).sendTenantMetrics}

// TenantRegistry returns the registry for the metrics that name a tenant.
func (s *Server) TenantRegistry() *prometheus.Registry { return s.ofTenants }

func (s *Server) sendTenantMetrics(w http.ResponseWriter, r *request) {
	r.logRead(nil)
	promhttp.HandlerFor(s.ofTenants, promhttp.HandlerOpts{}).ServeHTTP(w, r.Request)
}
