package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

func declaredHistories(c *config.Config) (list []histories.Definition) {
	for _, h := range c.Histories {
		list = append(list, h.Definition())
	}
	return list
}

// SetHistories applies the section histories at a reload.
func (s *Server) SetHistories(c *config.Config) error {
	s.histories.Declare(declaredHistories(c))
	return nil
}

// Histories returns what defines and queries the cluster's histories.
func (s *Server) Histories() *histories.Service { return s.histories }

// historySettings returns the declared histories, given as YAML. Nodes that disagree would undo each other's limits.
func historySettings(section string) health.SettingsArea {
	var list []config.History
	_ = yaml.Unmarshal([]byte(section), &list) // the node has printed it
	area := health.SettingsArea{}
	for _, h := range list {
		// Nodes compare this text, also with those of the previous release.
		text := fmt.Sprintf("%s, max-age %v, max-bytes %d", strings.Join(slices.Sorted(slices.Values(h.Topics)), " "), time.Duration(h.MaxAge), h.MaxBytes)
		area["histories."+h.Name] = health.SettingValue{Text: strings.TrimSuffix(text+", "+h.Definition().Keys.Text(), ", ")}
	}
	return area
}

func (s *Server) historyFacts() (list []health.History) {
	for _, h := range s.histories.Led() {
		list = append(list, health.History{
			Name: h.Name, Oldest: h.Oldest, DiskFullAt: h.DiskFullAt, Missing: h.Missing, Keeps: retentionOf(h.Definition), Declared: retentionOf(h.LastDeclared),
			SizeFullAt: h.SizeFullAt, NewestRemoved: h.NewestRemoved, ExpectedReach: time.Duration(h.ExpectedReachSeconds) * time.Second, LimitedBy: h.LimitedBy,
			Client: sourceFacts(h.TopClient), Topic: sourceFacts(h.TopTopic),
		})
	}
	return list
}

func (s *Server) declaredFacts() map[string]health.Retention {
	byName := map[string]health.Retention{}
	for _, d := range s.histories.Declared() {
		byName[d.Name] = retentionOf(d)
	}
	return byName
}

func retentionOf(d histories.Definition) health.Retention {
	return health.Retention{Topics: d.Topics, MaxAge: time.Duration(d.MaxAgeSeconds) * time.Second, MaxBytes: d.MaxBytes, Keys: d.Text()}
}

func sourceFacts(s *histories.Source) health.Source {
	if s == nil {
		return health.Source{}
	}
	return health.Source(*s)
}
