package report

// CutLink is a link between two nodes that does not work in one direction.
type CutLink struct {
	// From cannot connect to To.
	From string `json:"from"`
	To   string `json:"to"`
	// Via is the node that relays their traffic; "" if From finds no way to To.
	Via string `json:"via,omitempty"`
}

// cutLinks returns the links from this node that do not work.
func (n *Reporter) cutLinks() []CutLink {
	if n.c.CutLinks == nil {
		return nil
	}
	return n.c.CutLinks()
}
