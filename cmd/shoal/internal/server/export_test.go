package server

import "github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/agreement"

var (
	SignToken  = matrixToken
	LoadConfig = loadConfig
)

func (s *Server) CommonSettings() agreement.Report { return s.commonSettings() }
