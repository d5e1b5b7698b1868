package leader

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// localFeed is the feed from a leader to its own node.
type localFeed struct {
	feeds *feeds
	feed  *nodeFeed
	ctx   context.Context
}

// OpenFeed opens a feed from a shard that this node leads.
func (l *Leads) OpenFeed(ctx context.Context, group uint32) (FeedPipe, error) {
	lead := l.serving(group)
	if lead == nil {
		return nil, raftgroup.ErrNotLeader
	}
	f := &localFeed{feeds: lead.feeds, feed: newNodeFeed(), ctx: ctx}
	lead.feeds.add(f.feed)
	return f, nil
}

// Send implements streamloop.Pipe.
func (f *localFeed) Send(r *shoalpb.FeedRequest) error {
	if !f.feeds.handleRequest(f.feed, r) {
		f.feeds.shard.dropForLeaderChange("", r.Volatiles...)
	}
	return nil
}

// Recv implements streamloop.Pipe. It fails when the lead has ended.
func (f *localFeed) Recv() (FeedWord, error) {
	if f.feeds.awaitPending(f.ctx, f.feed, nil) || f.feeds.closeFeed(f.feed) {
		return FeedWord{feedPage: f.feeds.nextPage(f.feed), Term: f.feeds.shard.term}, nil
	}
	return FeedWord{}, raftgroup.ErrNotLeader
}

// Close implements streamloop.Pipe.
func (f *localFeed) Close() { f.feeds.remove(f.feed) }

// ServeFeed serves a feed to another node.
func (l *Leads) ServeFeed(stream grpc.BidiStreamingServer[shoalpb.FeedRequest, shoalpb.FeedReply]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	lead := l.serving(first.Group)
	if lead == nil || l.view.IsFenced(routing.Process{Node: first.Node, Boot: first.Boot}) {
		return stream.Send(&shoalpb.FeedReply{NotLeader: true, Leader: l.config.Peers.Hint(first.Group)})
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	fs, feed := lead.feeds, newNodeFeed()
	fs.add(feed)
	defer fs.remove(feed)
	if !fs.replaceStream(ctx, routing.Process{Node: first.Node, Boot: first.Boot}, feed, cancel) {
		return ctx.Err()
	}
	go func() {
		defer cancel()
		for r, err := first, error(nil); err == nil; r, err = stream.Recv() {
			fs.handleRequest(feed, r)
		}
	}()
	beat := time.NewTicker(feedHeartbeatInterval)
	defer beat.Stop()
	for fs.awaitPending(ctx, feed, beat.C) {
		if err := stream.Send(fs.nextPage(feed).encode(fs.shard.term)); err != nil {
			return err
		}
		beat.Reset(feedHeartbeatInterval)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for fs.closeFeed(feed) {
		if err := stream.Send(fs.nextPage(feed).encode(fs.shard.term)); err != nil {
			return err
		}
	}
	return stream.Send(&shoalpb.FeedReply{NotLeader: true, Leader: l.config.Peers.Hint(first.Group), Taken: feed.taken})
}
