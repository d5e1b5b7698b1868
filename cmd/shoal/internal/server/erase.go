package server

import shoalpb "github.com/shoalmq/shoal/proto"

// forgetErased is cluster.Config.Forget. Readings follow by themselves, because a history counts what was erased from it.
func (s *Server) forgetErased(e *shoalpb.Erasure) {
	if s.isOpen.Load() {
		s.broker.Erase(e)
		s.peers.Tap.Forget()
		s.histories.ForgetBirths()
	}
}
