package access

// Proof is something by which a client has proved who it is, and that can be withdrawn while the
// client is connected, such as a line of a password file or a certificate.
type Proof interface {
	// Check returns nil while the proof holds. Otherwise the error is the reason for the log and
	// the client. Check is safe for concurrent use, and reads only memory.
	Check() error
}

// CheckProofs returns an error if a proof of a client was withdrawn. who and from may be nil.
func CheckProofs(who *Identity, from *Peer) error {
	var proofs [4]Proof
	if from != nil {
		proofs[0] = from.Proof
	}
	if who != nil {
		proofs[1], proofs[2], proofs[3] = who.Proof, who.MethodProof, who.Gate
	}
	for _, p := range proofs {
		if p == nil {
			continue
		}
		if err := p.Check(); err != nil {
			return err
		}
	}
	return nil
}
