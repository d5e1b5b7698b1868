package outbound

import "github.com/shoalmq/shoal/cluster/stream"

// hasFormat12 reports whether all nodes read log format 12 or later. Otherwise some have format 1.
func (n *Node) hasFormat12() bool { return n.View.Format() >= stream.FormatTaken }

// hasFormat13 reports whether all nodes read log format 13 or later.
func (n *Node) hasFormat13() bool { return n.View.Format() >= stream.FormatFlow }

// hasFormat15 reports whether all nodes read log format 15 or later.
func (n *Node) hasFormat15() bool { return n.View.Format() >= stream.FormatRoom }
