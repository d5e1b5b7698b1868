package api

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
)

// This file decides what the user of a tenant may use. guard.requireRole refuses it all that is not marked here.
//
// The function of a marked endpoint knows nothing of tenants. It gets a Backend that takes and returns the tenant's own names,
// and has nothing of others: see tenant_backend.go.

var (
	errOperatorOnly = &Refusal{http.StatusForbidden, "this is for the operator of the cluster, and not for the user of a tenant"}
	// errUnavailable replaces other errors for a tenant, because they may name anything in the cluster.
	errUnavailable = errors.New("the cluster cannot answer at the moment: try again")
)

// withTenant returns the endpoint with the parameter tenant, for the operator.
func (e endpoint) withTenant() endpoint {
	e.isMounted, e.params = true, append(slices.Clip(e.params), "tenant")
	return e
}

// forTenants is withTenant for an endpoint that the users of tenants may use too. TestTenantSeesOnlyItsOwn must cover it.
func (e endpoint) forTenants() endpoint { return e.withTenant().forAllLogins() }

// forAllLogins admits the users of tenants. By itself it is for an endpoint that tells nothing of the cluster.
func (e endpoint) forAllLogins() endpoint {
	e.admitsTenants = true
	return e
}

// enterTenant gives the request the Backend of its tenant, if it has one.
func (r *request) enterTenant(e *endpoint) (err error) {
	ns, asked := r.token.namespace, r.query.Tenant
	switch {
	case ns != nil && asked != "" && asked != ns.Tenant: // the same answer whether or not it exists
		return &Refusal{http.StatusForbidden, fmt.Sprintf("this login is only for tenant %q", ns.Tenant)}
	case ns != nil:
	case !e.isMounted || asked == "":
		return nil
	default:
		if ns, err = r.backend.Logins.NamespaceOfTenant(r.Context(), asked); err != nil {
			return err
		} else if ns == nil {
			return &Refusal{http.StatusNotFound, fmt.Sprintf(`there is no tenant %q: "shoal tenant list" has their names`, access.Logged(asked))}
		}
	}
	for name, text := range map[string]string{"topic": r.query.Topic, "filter": r.query.Filter} {
		if text == "" {
			continue
		}
		if err := topic.ValidateFilter(ns.Mount(text)); err != nil { // too long or too deep
			return &Refusal{http.StatusBadRequest, fmt.Sprintf("%s %.1000q: %v", name, text, err)}
		}
	}
	r.backend, r.tenant = r.backend.inTenant(ns), ns.Tenant
	return nil
}
