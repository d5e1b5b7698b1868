package sim

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// These are the exceptions of the simulator's checks. Package servertest has those of the ledger.
var (
	blockSlows          = servertest.NewException("A full queue drops messages or makes publishers wait, as `queue-overflow` says.")
	movesCopyMessages   = servertest.NewException("So an added shard can use up a disk quota that is nearly full, and unless the policy is `drop-oldest`, that stops every growing queue.")
	expiredStayInFiles  = servertest.NewException("Expired messages make room, but those in the files of a long queue may stay until the messages before them have left.")
	stuckOverflows      = servertest.NewException("A subscriber that is slow, stuck or offline slows nobody while its queue has space. A full queue drops messages")
	qos0Overtakes       = servertest.NewException("QoS 0 overtakes if the subscriber is more than a second behind (unless it is a connector), or if earlier messages wait for disk space.")
	qos0NeedsConnection = servertest.NewException("A message of QoS 0 is sent only while its subscriber is connected")
	slowReaderMisses    = servertest.NewException("A client that reads too slowly misses messages without RETAIN.")
	qos0GivesWay        = servertest.NewException("Shoal drops QoS 0 first")
	orderOfOneQoS       = servertest.NewException("A subscriber gets the messages of one publisher, topic and QoS in the order of publication.")
	qos2IsTakenOnce     = servertest.NewException("The client discards a repeat of QoS 2, so it may end with an earlier message of QoS 1.")
	twoWriters          = servertest.NewException("If two publishers write one topic at once, the last message that a subscriber sees may not be the retained one.")
	onlyFirstValue      = servertest.NewException("A full queue keeps the one retained message of each topic that a SUBSCRIBE brings. It drops later values of QoS 1 or 2 like any other message.")
	stalledReplay       = servertest.NewException("no retained message has come for 2 s")
	abandonedConnect    = servertest.NewException("A client that abandons a CONNECT and at once tries another node may need one more attempt.")
	deletionTakesOver   = servertest.NewException("So may one that connects while an operator deletes its session.")
	disconnectIsLost    = servertest.NewException("A Will is also published if the node died before it stored the client's DISCONNECT")
	clocksJump          = servertest.NewException("So clocks that are wrong at a boot can end things up to an hour early.")
	waitsForNTP         = servertest.NewException("If the clocks were synchronised before, the nodes wait up to 30 s for NTP before they serve.")
	cleanMayHaveMissed  = servertest.NewException("A clean session that has missed a message of QoS 1 or 2, or a retained one.")
	retainedQoS2Closes  = servertest.NewException("If one of them has QoS 2, which allows no repeat, the node disconnects the publisher instead.")
	fullDiskLosesValue  = servertest.NewException("A connected client may miss a new value if it reads too slowly or the disks are full")
	retainedQoS0IsLost  = servertest.NewException("A retained message of QoS 0 may be lost")
	unansweredValue     = servertest.NewException("If a publisher loses its connection before the acknowledgement, and does not repeat the message, some subscribers may have another value than the retained one.")
	moveHasNoGrace      = servertest.NewException("for a node that counts as down while sessions move to an added shard.")
	visitorDies         = servertest.NewException("Messages handed to a clean session die with its node.")
	fullDiskRefuses     = servertest.NewException("Nodes stay ready while they are low on disk space, but refuse what would have to be stored.")
	lossIsNotListed     = servertest.NewException("`shoal health` may not list a loss if a node of its shard has since stopped or given up its replica.")
	listIsIncomplete    = servertest.NewException("While a node does not answer, the list says that it is incomplete.")
	minorityKeepsAWhile = servertest.NewException("A client on a frozen or partitioned node may seem connected for some seconds.")
)

// TestExceptionsAreInTheManual: the checker allows nothing that users are not told.
func TestExceptionsAreInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`).ReplaceAllString(string(page), "$1")
	text = strings.Join(strings.Fields(strings.ReplaceAll(text, "**", "")), " ")
	for _, e := range servertest.Exceptions() {
		if !strings.Contains(text, string(e)) {
			t.Errorf("docs/reference/guarantees.md does not say %q: quote its new words, or take the exception out of the checker", e)
		}
	}
}
