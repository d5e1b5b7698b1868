package definitions

import (
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

func readHistories(r *reader, list *yaml.Node) {
	for _, item := range r.items("histories", list) {
		if !r.hasValues("histories", item) {
			continue
		}
		if h, err := config.ReadHistory(r.path, item); r.check(err) && r.define(types.KindHistory, h.Name, item) {
			r.Histories = append(r.Histories, h.Definition())
		}
	}
}

func writeHistories(d *types.Definitions) (any, error) {
	if len(d.Histories) == 0 {
		return nil, nil
	}
	list := make([]yaml.Node, len(d.Histories))
	for i, x := range d.Histories {
		h := config.HistoryOf(x)
		if err := list[i].Encode(h); err != nil {
			return nil, err
		}
		if age := valueAt(&list[i], "max-age"); age != nil { // 7d in place of 168h0m0s
			age.Value = value.DurationText(time.Duration(h.MaxAge))
		}
	}
	return list, nil
}
