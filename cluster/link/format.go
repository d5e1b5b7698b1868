package link

import (
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/stream"
)

// hasFormat12 reports whether all nodes read log format 12 or later. Otherwise some have format 1.
func hasFormat12(v *routing.View) bool { return v.Format() >= stream.FormatTaken }

// hasFormat13 reports whether all nodes read log format 13 or later.
func hasFormat13(v *routing.View) bool { return v.Format() >= stream.FormatFlow }

// hasFormat14 reports whether all nodes read log format 14 or later.
func hasFormat14(v *routing.View) bool { return v.Format() >= stream.FormatLosses }

// hasFormat15 reports whether all nodes read log format 15 or later.
func hasFormat15(v *routing.View) bool { return v.Format() >= stream.FormatRoom }

// hasFormat16 reports whether all nodes read log format 16 or later.
func hasFormat16(v *routing.View) bool { return v.Format() >= stream.FormatLastWord }
