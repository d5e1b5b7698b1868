// Package lease has the rules of leases. A lease is a node's permission to serve clients for a short time. The
// directory's leader grants it, and the node renews it all the time. A node whose lease has run out acknowledges
// nothing, so the cluster can go on without knowing whether that node is dead or only slow.
//
// Leases also guarantee that every node sees a subscription once any node has acknowledged it. SUBACK waits for the
// visible index: the last entry of the directory that every node with a lease has applied.
//
// A lease belongs to a process, which is one run of a node, numbered by its boot. Table runs on the directory's leader
// (package control), and Holder on every node (package routing), the leader's node included.
//
// Both types are pure: time is an argument, a duration since an origin that each node chooses for itself, on a clock
// that also advances while the machine is suspended (CLOCK_BOOTTIME). Clocks of different nodes are never compared;
// they only have to run at the same speed, within 5 %. Neither type is safe for concurrent use.
//
// # Rules
//
// A node asks for a renewal every Renew. Its lease runs for Lease (see Detection) from the
// moment when it *sent* the request. The leader counts the lease from the moment when it grants it,
// which is later, and for 5 % longer. So (A) whenever a lease is valid, the leader that
// granted it counts it.
//
// A leader grants a lease only if a quorum confirmed its leadership after the request came
// in. So no later leader was elected before the request was sent. A new leader first counts
// all processes as leased, from its election on. So (B) a lease granted by an earlier leader
// is counted by every later one.
//
// The visible index of a leader is the lowest index of the directory that the processes it
// counts have applied. It grants a lease only to a process that has applied every visible
// index that this leader announced, and the first index of the leader's term; earlier
// leaders announced lower indexes. (For this a node must ignore what a leader announces
// about entries of later terms: Holder.Applied.)
//
// # Why a publish sees every acknowledged subscription
//
// SUBACK is sent when the visible index has reached the index i at which the directory
// holds the route. A publishing node first loads the expiry E of its lease, then matches
// against its copy of the directory, then reads the clock. It goes on only if now < E;
// otherwise it matches again after a renewal. Suppose SUBACK was sent before the publish.
// Then some leader D announced a visible index ≥ i at an earlier moment τ.
//
//   - If D counted the publisher's node at τ, the node had reported an applied index ≥ i,
//     and it matched after that.
//   - Otherwise the node had no valid lease from D or an earlier leader at τ (A, B). But
//     now < E shows that its lease is valid later, so that lease was granted after τ. If D
//     granted it, the node had applied what D had announced, hence i. If a later leader
//     granted it, the node had applied the first index of that leader's term, which is
//     above i.
//
// In both cases the copy contained i before E could be loaded, hence before the match. This
// is why E is loaded first: a lease granted between match and check would prove nothing
// about the match.
//
// When a snapshot install sets a copy back, the copy loses entries. The node's lease is
// void from then on, and so is an E that was loaded before; the check after the match
// detects this, too. Copies are numbered (Holder.Copy), and every report names its copy. So
// a late report about an earlier copy is never taken for one about the present copy.
//
// # Death
//
// The leader declares a process dead (NodeDown) when it has not counted its lease for
// DeadAfter, and grants it nothing from then on. By (A) and (B) the lease is not valid
// then. The process may still have clients: it keeps them for the Grace, and a frozen one
// cannot close them at all. Nothing depends on that. Without a lease it acknowledges nothing,
// and the fence makes every group refuse what it has sent.
//
// The process then has a grace, in which it may come back with another boot. The leader ends that with
// a second NodeDown (grace.go).
//
// Declaring it later is always safe. So the leader waits while no majority confirms renewals,
// and for some seconds afterwards (outage.go).
//
// Two other events end a lease at once, because they prove that the process uses it no more:
// the process or its fencing agent says that it has ended (Over), or the next process of the
// node is recorded. That one holds the lock of the same disk. A broken connection or a refused
// dial proves nothing: a firewall may have refused it, or another machine has the address now.
//
// A node that leaves the cluster gets no lease any more (Table.Dismiss), and is removed when its last one
// has run out. So (B) holds for it, too.
//
// # Nodes with different times
//
// Nodes may have different Detections, for example while the configuration is changed node by
// node. (A) and (B) hold if all leaders count the lease of a process for as long as its holder
// uses it. So the times belong to the holder, and not to the leader. A process announces its
// Patience together with its boot, and never changes it. The directory records both in one
// entry. A leader grants leases only to recorded processes, and a new leader has applied every
// entry that earlier leaders have committed. So each leader knows the Patience of every process
// that may have a lease.
//
// If a process has no Patience in the directory, as in the data of early releases, its lease counts as the longest one,
// that of Slow. A holder may use its lease for a shorter time than the leader counts, but never for longer.
//
// Renew, CloseAfter, Election and Grace concern nobody but the node itself. They only decide whether
// there are false alarms.
package lease
