package cluster

import (
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/report"
)

// Types that Node's methods take and return.
type (
	Status            = report.Status
	NodeStatus        = report.NodeStatus
	GroupStatus       = report.GroupStatus
	Overview          = report.Overview
	Member            = report.Member
	Shard             = report.Shard
	Replica           = report.Replica
	Session           = report.Session
	SessionQuery      = report.SessionQuery
	Register          = report.Register
	GroupDigest       = report.GroupDigest
	Listener          = report.Listener
	SessionDetails    = report.SessionDetails
	Subscription      = report.Subscription
	SubscriptionQuery = report.SubscriptionQuery
	BanList           = directory.BanList
	CutLink           = report.CutLink
	Loss              = report.Loss
	// Refused is returned by SetBan and ChangeUsers, with the reason.
	Refused = control.Refused
	Paths   = report.Paths
	// Page is one page of a list.
	Page[T any] = report.Page[T]
)

var (
	// ErrCursor is returned for a cursor that did not come from a former page.
	ErrCursor = report.ErrCursor
	// ErrNoNode is returned for the name of a node that is not in the cluster.
	ErrNoNode = report.ErrNoNode
	// ErrNoDirectory is returned by Operate and AddShards if nobody can carry them out at the moment.
	ErrNoDirectory = control.ErrNoDirectory
	// ErrUnknownQuestion is what Config.Answer returns for a question that it does not know.
	ErrUnknownQuestion = report.ErrUnknownQuestion
)
