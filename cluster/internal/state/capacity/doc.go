// Package capacity decides who gets disk space and memory when queues and histories compete for them. It plans quotas,
// at which a queue takes no more messages, and evictions, which delete the oldest messages. An owner is the user or
// connector to which a queue is charged.
//
// The package is pure: facts and time go in, and a plan comes out. Package leader polls the facts and proposes the
// plans.
//
//   - [Gauge] turns the free space of a disk into its capacity.
//   - [Planner] decides the quotas and evictions of a shard on the disks of its replicas.
//   - [MemoryPlanner] decides a shard's part of the limit for all queues.
//   - [Account] has the order of evictions for both.
//
// Shards call [Account.Free], [LimitFor] and the functions of quota.go when they apply an entry. So what these compute, with all
// of order.go, may change only with a new log format.
//
// Nothing is evicted below the limit, and then only as much as is needed. The order is:
//
// 1. What is worthless, such as expired messages. 2. The class that is furthest over its share. The four largest owners
// are sure of half the limit, all other owners of a quarter, and the histories of a quarter. What a class does not use
// is lent to the others. 3. In that class, the largest owner or history. Small owners that are about as large go in the
// order of their oldest messages. By size alone, a queue that has only begun to grow could never outgrow many others of
// its size. 4. Of that owner, the session that has been offline longest, as far as it has more than a small part of the
// owner's total. Of those that have been offline about as long, the largest.
//
// What may not be evicted is pinned. An owner may pin only so much that others still find space: see quota.go. Besides, a
// queue whose turn it is, but of which nothing may be evicted, is stopped: it must not grow. The others then share half of
// what is still free beyond the limit.
package capacity
