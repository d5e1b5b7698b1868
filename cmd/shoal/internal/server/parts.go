package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// Ready returns nil if clients can connect and are served, else the reason.
func (s *Server) Ready() error { return s.readiness.Ready() }

// MQTTAddr returns the address that is announced to clients, "" if there is none.
func (s *Server) MQTTAddr() string { return s.publicAddr(s.listeners.announced()) }

// HTTPAddr returns the address of the HTTP API, "" if that is off.
func (s *Server) HTTPAddr() string { return s.publicAddr(s.http.addr()) }

// Node returns the replicated side.
func (s *Server) Node() *cluster.Node { return s.node }

// Broker returns the MQTT side.
func (s *Server) Broker() *broker.Broker { return s.broker }

// Users returns what changes the cluster's users and rules.
func (s *Server) Users() *users.Service { return s.users }

// Connectors returns what runs the connectors.
func (s *Server) Connectors() *connector.Manager { return s.connectors }

// Health returns what lists the problems of the cluster.
func (s *Server) Health() *health.Monitor { return s.health }

// Metrics returns the metrics of all parts.
func (s *Server) Metrics() *prometheus.Registry { return s.api.Registry() }
