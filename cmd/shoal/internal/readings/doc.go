// Package readings has the latest values of all topics in the histories, for the console's page of readings.
//
// The leader of a history keeps an index of it in memory: for each topic the fields of its last message, and samples
// for a small chart. The index is no part of the replicated state. A new leader builds its own.
//
// # Cost
//
// Nothing runs unless somebody asks. A request first reads what the index lacks, the newest records first, and at most
// once a second however many pages are open (see pauseFactor). So the first answer has the topics that are active, and later ones add
// those that stopped long ago. Most records cost only a look at their topic. Publishers do no work for the index, and
// reading the past gives way to them: see pastShare.
//
// A request selects and sorts at the leader, so only the rows of one screen leave it.
//
// # Locks
//
// index.turn is held while files are read. The mutexes are never held during I/O, or together with another lock.
package readings
