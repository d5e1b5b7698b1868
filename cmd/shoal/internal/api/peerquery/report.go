package peerquery

import (
	"context"
	"reflect"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
)

// Report is a route of the HTTP API that shows what the nodes answer, such as GET /api/v1/crashes. It changes
// nothing, and the role view may use it. Package api serves all Reports.
type Report struct {
	Path string
	// Params are the parameters that its URL may have.
	Params []string
	// Answer is the type of its JSON.
	Answer reflect.Type
	serve  func(*Node, context.Context, Params) (any, error)
}

// Params has the parameters of a Report's URL. Package api has checked them. An empty field does not restrict the answer.
type Params struct {
	Address, Client, User, Node string
	Cursor                      string
	Limit                       int
	// Namespace, unless it is nil, is the tenant of Client. Client and the answer have the cluster's names.
	Namespace *topic.Namespace
}

// Reports has all reports. It does not change after the package is initialized.
var Reports []*Report

// Report returns the answer to a request for a report.
func (n *Node) Report(ctx context.Context, r *Report, p Params) (any, error) {
	return r.serve(n, ctx, p)
}

// list describes the usual report: each node has a list of T, and the route shows all of them on one page.
// Q is the type of the query that the nodes get.
type list[Q, T any] struct {
	path   string
	params []string
	// question is the name on the wire. It must not change once it is released.
	question string
	// query makes the query of the parameters. Leave it out if there are none.
	query func(Params) Q
	// local returns the list of one node.
	local func(*Node, Q) []T
	// finish may sort and complete the joined lists, which are in the order of the nodes. It can be left out.
	finish func(n *Node, all []T, answers byNode[[]T]) []T
}

// newList declares a report together with its question, which it returns. It may be called only to initialize a
// variable of the package.
func newList[Q, T any](l list[Q, T]) question[Q, []T] {
	ask := newQuestion(l.question, l.local)
	newReport(l.path, func(n *Node, ctx context.Context, p Params) (page report.Page[T], err error) {
		var query Q
		if l.query != nil {
			query = l.query(p)
		}
		answers, err := ask.all(ctx, n, query)
		if page.Items, err = concat(answers, err); err == nil && l.finish != nil {
			page.Items = l.finish(n, page.Items, answers)
		}
		return page, err
	}, l.params...)
	return ask
}

// newReport declares a report that newList cannot describe, because it has pages or comes from a monitor that asks
// the nodes regularly. It may be called only to initialize a variable of the package.
func newReport[T any](path string, answer func(*Node, context.Context, Params) (T, error), params ...string) *Report {
	r := &Report{Path: path, Params: params, Answer: reflect.TypeFor[T](), serve: func(n *Node, ctx context.Context, p Params) (any, error) {
		return answer(n, ctx, p)
	}}
	Reports = append(Reports, r)
	return r
}
