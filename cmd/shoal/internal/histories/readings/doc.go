// Package readings finds the latest sensor values in the histories, for the console, the command line and Prometheus. A
// reading is one field of a topic's payloads, such as "temp" in {"temp": 21.5}. Package payload extracts them.
//
// The leader of a history keeps an index of it in memory: for each topic the last value of each field, and samples for a
// small chart. The index is no part of the replicated state. A new leader builds its own.
//
// # Invariants
//
// A number in an answer is what reading the whole history from its start (a fold) would give. Otherwise the answer says
// why it has none.
//
//   - Records are read from the newest to the oldest, and none is skipped unless its shape shows that it adds nothing.
//     So all from index.frontier on are known,
//     and a value that lies there is the latest. An older one is "still reading".
//   - What was left out for lack of room leaves a mark, and nothing from before the mark gets in: entry.lostEnd for
//     fields, and losses for topics. Otherwise an older record would bring an old value back.
//   - An entry has what each name had last, in whatever order the records came. All that depends on other records is
//     decided for each answer, by a view: an alias of Sparkplug B, a position, a null in place of an object.
//   - A history may have keys, which name the fields of a payload that hold its time and its device. With a time, samples are
//     ordered by it: see timeline.go. With a device, see device.go. Those of other histories apply too: see
//     shared_keys.go. A change of the keys makes a new index.
//   - Where a key seems to be missing, a number stays and gets a Doubt. That takes memory only once an identifier has changed.
//   - A window has the extremes of every sample that has arrived in it, or says that it has a gap: see window.go.
//   - A topic comes from the history that has had it longest. If that was interrupted in the window, the answer is incomplete: see sources.go.
//   - A row that seems to have a reading under another name than its threshold cannot be checked: see unfit.go and company.go.
//
// # Cost
//
// Nothing runs unless somebody asks. A request first reads what the index lacks, so it sees all that was acknowledged
// before it. Under heavy load only a monitor's does, and other answers say how old they are: see pauseFactor. Publishers do no work for the index, and reading the past gives way to them: see pastShare. A scraper
// asks too seldom to catch up by itself, so for it the index goes on reading: see Query.Follow.
//
// A request selects and sorts at the leader, so only the rows of one screen leave it.
//
// A tenant has indexes of its own: see tenant.go.
//
// # Locks
//
// index.turn is held while files are read. Who holds one may only try to take another. The mutexes are never held during
// I/O, and no other lock is taken under them.
package readings
