// Package trust authenticates nodes to each other, and creates the certificates and keys for that. A node can read and
// change everything, so two secrets protect the ports between nodes. The configuration must have both or none:
//
//   - a certificate for connections (mutual TLS 1.3), signed by the cluster's own CA. It
//     must be valid for servers and for clients, and must name exactly the host by which
//     this node knows the other one. So a device with a certificate of the same CA is not
//     accepted as a node;
//   - a key that encrypts gossip. Nodes learn of each other by gossip, so a peer without
//     the key never becomes known.
//
// A Trust owns the contents of the files, and reads them again when they change; existing
// connections stay open. A file may have several CAs or several keys, so that both can be
// replaced while nodes run: see docs/security.md. The methods of a Trust are safe for
// concurrent use, and it has no goroutines.
package trust
