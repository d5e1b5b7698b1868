//test:package serial
//test:package slow

package compat

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func encode(t testing.TB, m proto.Message) []byte {
	t.Helper()
	data, err := m.(interface{ MarshalVT() ([]byte, error) }).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func batch(c ...*shoalpb.Command) *shoalpb.Batch { return &shoalpb.Batch{Node: "a", Commands: c} }

// TestCodec: what a node sends to older nodes has only what they can put into a log. The first format serves as the example,
// because it lacks something of every kind.
func TestCodec(t *testing.T) {
	open := func(o *shoalpb.Open) *shoalpb.AppendRequest {
		return &shoalpb.AppendRequest{Joined: true, Batch: encode(t, batch(&shoalpb.Command{Open: o}))}
	}
	answer := &shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{Index: 5, Answers: []*shoalpb.Answer{
		{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Bid: true}},
	}}}
	ban := &shoalpb.OperateRequest{SetBan: &shoalpb.SetBan{Ban: &shoalpb.Ban{Client: "c"}}}
	page := &shoalpb.HistoryReply{NotLeader: true, Next: &shoalpb.HistoryCursor{Offset: 1}}
	forward := func(payer uint64) *shoalpb.ForwardRequest {
		return &shoalpb.ForwardRequest{Node: "a", Messages: []*shoalpb.Message{{Topic: "t", Payer: payer}, {}}}
	}
	for name, c := range map[string]struct {
		sent    any
		want    proto.Message
		refused string
	}{
		"a host": {
			sent: &shoalpb.AnnounceRequest{Look: true, Info: encode(t, &shoalpb.NodeInfo{Node: "a", Host: "h1", Zone: "z"})},
			want: &shoalpb.AnnounceRequest{Look: true, Info: encode(t, &shoalpb.NodeInfo{Node: "a"})},
		},
		"fields at any depth": {
			sent: open(&shoalpb.Open{Client: "c", Seen: 3, Will: &shoalpb.Will{Message: &shoalpb.Message{Topic: "t", Payer: 1}}}),
			want: open(&shoalpb.Open{Client: "c", Will: &shoalpb.Will{Message: &shoalpb.Message{Topic: "t"}}}),
		},
		"a request that is encoded already": {sent: &raftnet.Raw{Data: encode(t, forward(1))}, want: forward(0)},
		"a reply that is passed on":         {sent: &raftnet.Raw{Data: encode(t, &shoalpb.ForwardReply{Refusal: 1, Last: 2, Ends: true})}, want: &shoalpb.ForwardReply{Refusal: 1, Last: 2, Ends: true}},
		"answers are complete":              {sent: answer, want: answer},
		"a type that old nodes skip":        {sent: ban, want: ban},
		"a call about histories":            {sent: page, want: page},
		"a kind of command": {
			sent:    &shoalpb.AppendRequest{Batch: encode(t, batch(&shoalpb.Command{Confirm: &shoalpb.Confirm{}}))},
			refused: "Command.confirm cannot be used until all nodes are upgraded",
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Codec{raftnet.Codec, func() uint32 { return logformat.FirstFormat }}.Marshal(c.sent)
			switch {
			case c.refused != "":
				if err == nil || !strings.Contains(err.Error(), c.refused) {
					t.Errorf("error %v, want %q", err, c.refused)
				}
			case err != nil || !bytes.Equal(got.Materialize(), encode(t, c.want)):
				t.Errorf("sent % x, %v; want %v", got.Materialize(), err, c.want)
			}
			whole, _ := raftnet.Codec.Marshal(c.sent)
			got, err = Codec{raftnet.Codec, func() uint32 { return logformat.LastFormat }}.Marshal(c.sent)
			if err != nil || !bytes.Equal(got.Materialize(), whole.Materialize()) {
				t.Errorf("after the upgrade: % x, %v", got.Materialize(), err)
			}
		})
	}
}

func TestEnumValueIsRefused(t *testing.T) {
	for code, refused := range map[shoalpb.Code]bool{shoalpb.Code_CODE_QUOTA: false, shoalpb.Code_CODE_RETAIN_FULL: true} {
		p := &shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Refused: []*shoalpb.Answer{{Code: code}}}}
		if _, err := Downgrade(logformat.FirstFormat, p, encode(t, p)); (err != nil) != refused {
			t.Errorf("%v: %v", code, err)
		}
	}
}

// TestEnumsOfOneName: a value counts as released only in the enum that has had it.
func TestEnumsOfOneName(t *testing.T) {
	for want, e := range map[uint32]protoreflect.Enum{13: shoalpb.ConnectorCommand_ACTION_NONE, 14: shoalpb.HistoryCommand_ACTION_NONE} {
		if v := e.Descriptor().Values().ByNumber(e.Number()); released().since(v) != want {
			t.Errorf("%s is of format %d, want %d", nameOf(v), released().since(v), want)
		}
	}
}

// TestNextFieldIsHeldBack: a field that nobody has listed is newer than every release.
func TestNextFieldIsHeldBack(t *testing.T) {
	s := parse(strings.Replace(releasedText, " NodeInfo host zone", " NodeInfo zone", 1))
	info := &shoalpb.NodeInfo{Node: "a", Host: "h", Zone: "z"}
	for format, want := range map[uint32]*shoalpb.NodeInfo{s.unreleased - 1: {Node: "a", Zone: "z"}, s.unreleased: info} {
		got, err := s.downgrade(format, info.ProtoReflect().Descriptor(), encode(t, info))
		if err != nil || !bytes.Equal(got, encode(t, want)) {
			t.Errorf("format %d: % x, %v; want %v", format, got, err, want)
		}
	}
}

// eachMessage calls f for all messages of the .proto files.
func eachMessage(f func(protoreflect.MessageDescriptor)) {
	protoregistry.GlobalFiles.RangeFilesByPackage("shoal.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Messages().Len() {
			f(file.Messages().Get(i))
		}
		return true
	})
}

// TestNewFieldsNeedANewFormat: nodes of the last release stop at a field that they do not know, so
// it must belong to a format that they do not serve.
func TestNewFieldsNeedANewFormat(t *testing.T) {
	s, seen := released(), 0
	check := func(d protoreflect.Descriptor) {
		if seen++; s.since(d) > logformat.LastFormat {
			t.Errorf("%s is in no release: add a format in cluster/logformat/format.go", nameOf(d))
		}
	}
	eachMessage(func(m protoreflect.MessageDescriptor) {
		for i := 0; s.isListed(m) && i < m.Fields().Len(); i++ {
			f := m.Fields().Get(i)
			check(f)
			for k := 0; f.Enum() != nil && k < f.Enum().Values().Len(); k++ {
				check(f.Enum().Values().Get(k))
			}
		}
	})
	if seen == 0 {
		t.Error("no field is listed")
	}
}

// TestBytesAreKnown: Downgrade has to look into each field of bytes that holds a message.
func TestBytesAreKnown(t *testing.T) {
	opaque := strings.Fields(`APILogin.token_sum Message.payload Message.properties ConnectorNote.value Fence.slots ShardMeta.slots
		LoadQueue.queue QueueRow.queue SessionRow.queue RouteChange.seats RouteTarget.seats RuleList.rules
		AskRequest.query AskReply.answer HelloReply.status HistorySource.name WatchReply.events TunnelFrame.data ProbeRequest.padding
		Batch.lineage StreamRow.lineage BackupTail.data LoadFile.contents PartRow.records Refill.records ErasedPart.records EraseCursor.name RemovedRecords.bits
		StoredConnector.definition StoredConnector.secrets StoredConnector.encrypted_secrets Subject.address`)
	found := map[string]bool{}
	eachMessage(func(m protoreflect.MessageDescriptor) {
		for i := 0; m.ParentFile().Path() != "storage.proto" && i < m.Fields().Len(); i++ {
			if f := m.Fields().Get(i); f.Kind() == protoreflect.BytesKind {
				found[nameOf(f).String()] = true
			}
		}
	})
	known := slices.Clone(opaque)
	for n := range encoded {
		known = append(known, n.String())
	}
	slices.Sort(known)
	if all := slices.Sorted(maps.Keys(found)); !slices.Equal(all, known) {
		t.Errorf("the fields of bytes are\n%v, and known are\n%v\nAdd a new one to encoded if it holds a message for a log, else to this test", all, known)
	}
}

// FuzzDowngrade: what is downgraded can be decoded if the input can, and needs no second pass.
func FuzzDowngrade(f *testing.F) {
	f.Add(encode(f, batch(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", Ask: true, Limits: &shoalpb.QueueLimits{Policy: 1}}})))
	f.Add(encode(f, batch(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Payer: 1}, Picks: []*shoalpb.Pick{{Qos: 1}}}})))
	f.Fuzz(func(t *testing.T, data []byte) {
		var before, after shoalpb.Batch
		once, err := Downgrade(logformat.FirstFormat, &before, data)
		if err != nil {
			return
		}
		if twice, err := Downgrade(logformat.FirstFormat, &before, once); err != nil || !bytes.Equal(once, twice) {
			t.Fatalf("% x becomes % x, %v", once, twice, err)
		}
		if proto.Unmarshal(data, &before) == nil {
			if err := proto.Unmarshal(once, &after); err != nil || len(after.Commands) != len(before.Commands) {
				t.Fatalf("%v becomes %v, %v", &before, &after, err)
			}
		}
	})
}
